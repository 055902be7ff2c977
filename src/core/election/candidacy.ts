/**
 * The `gather` phase of an election: polls every reachable voter and decides whether this node goes first.
 */

import { watchVotersSlowly } from '../detection/polling.js';
import { matchesNodeName } from '../formats/worker-names.js';
import {
  candidateOf,
  describeRanking,
  divergedObjection,
  isAskedToPromote,
  isSettled,
  objectionTo,
  rank,
} from '../history/ranking.js';
import { isSameVoter } from '../history/same-voter.js';
import { msUntilLocalServerMayVote, neededVotes } from '../lease/lease.js';
import { mayGetTieBreak } from '../lease/tie-break.js';
import {
  heartbeatMs,
  isAwaited,
  linkOf,
  masterLink,
  observe,
  ownLink,
  seenSince,
  votersOf,
} from '../links/links.js';
import { stretched } from '../links/patience.js';
import { due, isIdle, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import { forbidsPromotion } from '../model/plan.js';
import { replicasOf } from '../model/replicas.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, pollTimeoutMs, type Registry } from '../model/types.js';
import { abandon, enterPhase, failClaim } from './election-round.js';

/**
 * How long a candidate waits for each better-ranked one. An undisturbed election takes about half as long.
 */
export const rankDelayMs = 250;
/**
 * How much longer it waits while the best candidate is at work. On a busy machine an election takes seconds,
 * and rivals would take votes from it.
 */
const atWorkTimeoutMs = 3000;

export function stepGather(k: Keeper, turn: Turn, e: Election): void {
  if (!due(k, turn, e.pauseUntil)) return;
  const voters = votersOf(k);
  let waiting = false;
  for (const voter of voters) {
    const link = linkOf(k, voter.name);
    // A restored master must be recognised before it serves its standbys again.
    if (e.cause === 'claim' && link?.walComparison?.verdict === 'asking') waiting = true;
    if (link === undefined || seenSince(link, e.startedAt)) continue;
    if (link.session === 'open' && isIdle(link)) send(k, turn, link, { kind: 'observe' });
    if (isAwaited(k, turn, link) || voter.name === k.settings.name) waiting = true;
  }
  if (waiting && !due(k, turn, e.phaseAt + stretched(k, pollTimeoutMs(k.settings)))) return;
  const reachable = voters.filter((voter) => {
    const link = linkOf(k, voter.name);
    return link !== undefined && seenSince(link, e.startedAt);
  });
  const registry = k.registry;
  if (registry === null || !seenSince(ownLink(k), e.startedAt))
    return abandon(k, turn, e, randomBetween(k, 50, 150));
  // The suspicion concerned the master of an older epoch. The new master has to be watched first.
  if (e.cause === 'failover' && registry.epoch !== e.baseEpoch) {
    note(k, turn, 'newer-master', { master: registry.master ?? 'nobody', epoch: registry.epoch });
    return abandon(k, turn, e, 0);
  }
  const needed = neededVotes(k);
  if (reachable.length < needed && !mayGetTieBreak(k)) {
    if (
      e.cause === 'claim' &&
      e.round === 0 &&
      isOpening(k) &&
      !due(k, turn, e.phaseAt + pollTimeoutMs(k.settings))
    )
      return;
    if (e.round === 0)
      note(k, turn, 'no-majority', { reachable: reachable.length, voters: voters.length, needed });
    return abandon(k, turn, e, randomBetween(k, 200, 500));
  }
  // No election can be won without the local vote, so take no other votes until it can be granted.
  const youthMs = msUntilLocalServerMayVote(k);
  if (youthMs > 0) return abandon(k, turn, e, youthMs);
  if (e.cause === 'failover' && !e.byOperator && awaitsReplicas(k, registry))
    return abandon(k, turn, e, rankDelayMs);
  if (withdrawIfIneligible(k, turn, e)) return;
  const other = writableElsewhere(k, e, registry);
  if (other !== null) return newerMaster(k, turn, e, other, registry);
  if (e.cause === 'failover' && forbidsPromotion(registry, k.settings.name, ownLink(k).observation)) {
    note(k, turn, 'election-aborted', { why: 'the cluster is paused' });
    return abandon(k, turn, e, k.settings.keepaliveTimeMs);
  }
  if (e.cause === 'failover' && !e.byOperator && !goesFirst(k, turn, e, registry)) return;
  const polls = reachable.flatMap(({ name }) => linkOf(k, name) ?? []);
  e.roundTripMs = Math.max(
    0,
    ...polls.map(({ observedAt, observationDoneAt }) => observationDoneAt - observedAt),
  );
  enterPhase(k, e, 'vote');
}

/** A replica may have taken over while this site was down. A node that has seen a master knows that none has. */
function awaitsReplicas(k: Keeper, registry: Registry): boolean {
  return k.seenMasterEpoch < 0 && replicasOf(registry).length > 0 && k.now < (k.awaitsReplicasUntil ?? k.now);
}

/**
 * True if this host was given up and has come back, while another server has its name and its vote. This
 * server is then neither that voter nor that member of R. A node that was only moved receives the cluster
 * state with its new address before it votes again. It may not have replayed that yet, so it must be settled.
 */
function isAnotherByNow(k: Keeper): boolean {
  const voter = votersOf(k).find(({ name }) => name === k.settings.name);
  const { observation } = ownLink(k);
  if (voter === undefined || !observation?.registry || !isSettled(observation)) return false;
  return ![...observation.registry.nodes, ...observation.registry.voters].some((known) =>
    isSameVoter(known, voter),
  );
}

/**
 * Ends the election and returns true if this server has diverged, or another server votes under its name.
 * Called again when replay has finished.
 */
export function withdrawIfIneligible(k: Keeper, turn: Turn, e: Election): boolean {
  const diverged = ownLink(k).observation?.diverged === true;
  if (!isAnotherByNow(k) && !diverged) return false;
  const why = diverged ? `this server ${divergedObjection}` : `another server votes as ${k.settings.name}`;
  if (e.cause === 'claim') failClaim(k, turn, why);
  else {
    note(k, turn, 'election-aborted', { why });
    abandon(k, turn, e, k.settings.keepaliveTimeMs, why);
  }
  return true;
}

/** A worker that has just started begins its claim while its first sessions are still connecting. */
function isOpening(k: Keeper): boolean {
  return votersOf(k).some(({ name }) => linkOf(k, name)?.session === 'opening');
}

/** Another node that is writable and is the master of the newest epoch. Older masters do not count. */
function writableElsewhere(k: Keeper, e: Election, registry: Registry): string | null {
  for (const link of k.links.values()) {
    if (link.voter === k.settings.name || link.observation === null || !seenSince(link, e.startedAt))
      continue;
    if (link.observation.inRecovery || link.observation.registry?.epoch !== registry.epoch) continue;
    if (registry.master === link.voter) return link.voter;
  }
  return null;
}

function newerMaster(k: Keeper, turn: Turn, e: Election, master: string, registry: Registry): void {
  if (e.cause === 'claim') return failClaim(k, turn, `${master} is master of epoch ${registry.epoch}`);
  note(k, turn, 'newer-master', { master, epoch: registry.epoch });
  abandon(k, turn, e, 0);
}

function ownObjection(k: Keeper, registry: Registry): string {
  const self = votersOf(k).find((voter) => voter.name === k.settings.name);
  const { observation } = ownLink(k);
  if (self === undefined || observation === null) return 'has no vote';
  return objectionTo(self, observation, registry) ?? 'was not polled in this election';
}

/** True when this node need not wait any longer for a better candidate. */
function goesFirst(k: Keeper, turn: Turn, e: Election, registry: Registry): boolean {
  const candidates = votersOf(k).flatMap((voter) => {
    const link = linkOf(k, voter.name);
    if (link?.observation === undefined || link.observation === null || !seenSince(link, e.startedAt))
      return [];
    const candidate = candidateOf(voter, link.observation, registry);
    return candidate === null ? [] : [candidate];
  });
  const ranking = rank(candidates, registry.master === null ? null : preferredOf(registry));
  const place = ranking.findIndex((candidate) => candidate.name === k.settings.name);
  const text = describeRanking(ranking);
  if (place < 0) {
    note(k, turn, 'election-aborted', {
      why: `this node cannot be promoted: it ${ownObjection(k, registry)}`,
    });
    abandon(k, turn, e, k.settings.keepaliveTimeMs);
    return false;
  }
  const before = e.waitsFor === null ? undefined : linkOf(k, e.waitsFor)?.observation;
  const isPromoting = !!before && (!before.inRecovery || isAskedToPromote(before));
  // A ballot on the local server shows that the better candidate has won the votes.
  const hasVotes = isPromoting || (ownLink(k).observation?.ballot ?? 0) > registry.epoch;
  // The ranking no longer shows that candidate first: it drops out when it is promoted, and this server may show
  // the new timeline before a poll of the candidate does.
  if (e.waitsFor === null || !hasVotes) e.waitsFor = place === 0 ? null : (ranking[0]?.name ?? null);
  if (e.waitsFor === null) {
    note(k, turn, 'election-first', { ranking: text });
    return true;
  }
  const first = linkOf(k, e.waitsFor);
  const atWorkMs = Math.min(atWorkTimeoutMs, failoverTimeMs(k.settings)) * (hasVotes ? 2 : 1);
  // With sync not in effect, the better candidate may first have to wait for the master's silence (voting.ts).
  const silentAt = Math.max(masterLink(k)?.lastAlive ?? 0, k.seenByPeerAt) + failoverTimeMs(k.settings);
  const silenceMs =
    registry.syncNeeded > 0 ? 0 : Math.min(Math.max(0, silentAt - e.since), failoverTimeMs(k.settings));
  const extraMs =
    first !== undefined && isAtWork(k, turn, first) ? Math.round(silenceMs) + stretched(k, atWorkMs) : 0;
  const waitMs = stretched(k, place * rankDelayMs) + extraMs;
  if (!e.sent.has('waited')) {
    e.sent.add('waited');
    note(k, turn, 'election-waits', { first: e.waitsFor, waitMs, ranking: text });
  }
  if (due(k, turn, e.since + waitMs)) return true;
  // These two servers show how the better candidate gets on. More polls would take CPU from it.
  for (const link of [ownLink(k), first ?? ownLink(k)])
    observe(k, turn, link, Math.min(heartbeatMs(k), (rankDelayMs / 2) * Math.max(1, place)));
  watchVotersSlowly(k, turn);
  return false;
}

/** True if the node's server answers, and its worker has just used that server, as a candidate does. */
function isAtWork(k: Keeper, turn: Turn, link: Link): boolean {
  const { voter, observation } = link;
  if (!isAwaited(k, turn, link) || observation === null) return false;
  const recentMs = stretched(k, 2 * pollTimeoutMs(k.settings));
  return observation.workers.some(
    ({ name, silentMs }) => matchesNodeName(name, voter) && silentMs < recentMs,
  );
}

/** The first member of R other than the master. This is how the original pg_keeper picks the next master. */
export function preferredOf(registry: Registry): string | null {
  return registry.syncMembers.find((name) => name !== registry.master) ?? null;
}
