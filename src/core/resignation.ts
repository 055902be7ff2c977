/**
 * A resignation spares the other nodes the wait for a former master's lease (I21). It promises: "my server
 * acknowledges nothing until I hold a majority again".
 *
 * It is a lock in this worker's session on each voter, and is dropped when the worker gets that voter's vote.
 * A candidate that finds it on a majority whose votes it holds therefore knows that the promise still stands.
 * The proof depends neither on clocks nor on a worker's silence.
 *
 * In a pair the candidate may have only its own vote. The resignation then needs a second lock, the hand-over. It
 * names the master's last cluster state, and promises that this node will need both votes (I39).
 */
import { isMarkedAsCopy } from './detection/following.js';
import { isUndecided, isUnderHold } from './election/election-round.js';
import { isAskedToPromote, isSettled } from './history/ranking.js';
import { isNameTakenByVoter } from './history/same-voter.js';
import { areTwoNodes, handOverName } from './lease/two-nodes.js';
import { ownLink } from './links/links.js';
import { trustsLocalClusterState } from './links/local-cluster-state.js';
import type { Arrived, Keeper } from './model/state.js';
import { failoverTimeMs, isDegraded } from './model/types.js';

/** Call this before a role sends any command, because `release` carries the resignation with it. */
export function trackResignation(k: Keeper): void {
  k.isHarmless = isHarmless(k) ?? k.isHarmless;
  k.lastLocalClusterState = ownLink(k).observation?.registry ?? k.lastLocalClusterState;
  k.resigns = k.isHarmless && mayBeWaitedFor(k) && !isNameTakenByVoter(k) && !isCopy(k);
}

/** Remembers the hand-over for the time when the local server is dead. Each write of the cluster state clears it. */
export function ingestHandOver(k: Keeper, { voter, answer }: Arrived): void {
  if (voter !== k.settings.name || answer.kind !== 'observed' || answer.observation.isRemembered) return;
  const { observation } = answer;
  const { registry } = observation;
  const isKnown = observation.inRecovery ? isSettled(observation) : trustsLocalClusterState(k);
  if (!isKnown) return;
  const mayHandOver =
    k.settings.quorum !== 'survivor' &&
    k.staleSince === null &&
    registry?.master === voter &&
    areTwoNodes(registry.voters) &&
    !isDegraded(registry);
  k.handOver = mayHandOver ? handOverName(registry) : undefined;
}

/** A copy can promise nothing about the node whose name it has. */
function isCopy(k: Keeper): boolean {
  return isMarkedAsCopy(ownLink(k).observation?.primaryConninfo ?? '');
}

/**
 * Whether the local server can acknowledge only after this worker wins a majority. Null = nothing new is
 * known.
 */
function isHarmless(k: Keeper): boolean | null {
  const { role } = k;
  switch (role.kind) {
    case 'master':
      return false;
    case 'electing':
      if (!isUndecided(role)) return false;
      return role.cause === 'claim' ? role.giveUpAt === null && isUnderHold(k, role) : isPlainStandby(k);
    case 'down':
      if (role.server === 'crashed' || role.server === 'retired' || role.server === 'starting') return true;
      return role.wasMaster ? false : isPlainStandby(k);
    case 'rejoining':
      return true;
    case 'starting':
    case 'idle':
    case 'replica':
    case 'standby':
      return isPlainStandby(k);
  }
}

/**
 * A promotion that the previous worker requested may not be visible yet. That worker's lease ends within T.
 */
function isPlainStandby(k: Keeper): boolean | null {
  const { observation } = ownLink(k);
  if (observation === null) return null;
  if (!observation.inRecovery || isAskedToPromote(observation)) return false;
  const isKnown = k.role.kind === 'standby' || k.role.kind === 'down';
  return isKnown && k.now - k.startedAt >= failoverTimeMs(k.settings) ? true : null;
}

/**
 * Whether other nodes may wait for this node's lease. They go by the cluster state they know, or by the
 * ballot of an unrecorded promotion. If none may wait, it does not resign: a quiet cluster has no such locks.
 */
function mayBeWaitedFor({ role, registry, settings, links }: Keeper): boolean {
  if (registry?.master === settings.name || (role.kind === 'down' && role.wasMaster)) return true;
  for (const { session, observation } of links.values())
    if (session === 'open' && observation?.registry?.master === settings.name) return true;
  return false;
}
