/**
 * When a node is removed or the registry is dropped, the worker stops managing its server. It fences the
 * server first if that could accept writes beside the master.
 */
import { mayHaveLeftRecovery } from '../election/election-round.js';
import { parseOrigins } from '../history/ballot.js';
import { hasUnrecordedPromotion, promised } from '../history/ranking.js';
import { neededVotes, releaseVotes } from '../lease/lease.js';
import { allServers, linkOf, ownLink, votersOf } from '../links/links.js';
import { adopt } from '../links/signs-of-life.js';
import { note, type Turn } from '../links/turn.js';
import { isReplica } from '../model/replicas.js';
import type { Arrived, Keeper } from '../model/state.js';
import type { Observation, Registry } from '../model/types.js';
import { enterDown, retire } from '../own-server/own-server.js';
import { isGone, isRegistered } from './starting.js';

/**
 * A node that has not replayed the drop of the registry can still be elected. Until a majority has replayed
 * it, a master goes on under its lease, and is fenced if that lapses.
 */
function mayOthersElect(k: Keeper): boolean {
  const without = votersOf(k).filter(({ kind, name }) => {
    const observation = kind === 'node' ? linkOf(k, name)?.observation : undefined;
    return observation !== undefined && observation !== null && observation.registry === null;
  });
  return without.length < neededVotes(k);
}

export function forgetDroppedSchema(k: Keeper, turn: Turn, arrived: Arrived): void {
  if (arrived.voter !== k.settings.name || arrived.answer.kind !== 'observed') return;
  const { inRecovery, registry } = arrived.answer.observation;
  if (registry !== null || k.registry === null) return;
  const mayLead = !inRecovery || isBeingPromoted(k);
  if (mayLead && mayOthersElect(k)) return;
  k.registry = null;
  note(k, turn, 'removed');
  releaseVotes(k, turn);
  k.role = { kind: 'idle', removed: true };
}

/**
 * True if the server is writable and its own cluster state does not list it. It then runs standalone, and its
 * worker ignores the cluster.
 */
export function isStandalone(k: Keeper): boolean {
  const { observation } = ownLink(k);
  return observation?.inRecovery === false && !allServers(observation.registry).has(k.settings.name);
}

/** True if the server is writable in a past epoch and unaware of its removal. It must not be left running. */
export function isLeftover(k: Keeper): boolean {
  const { observation } = ownLink(k);
  if (observation === null || observation.inRecovery || observation.registry === null || k.registry === null)
    return false;
  return (
    k.registry.epoch > observation.registry.epoch && k.registry.master !== k.settings.name && !isStandalone(k)
  );
}

/**
 * True if a worker may have asked this server to promote. It is then not treated as a standalone server,
 * because its removal may not be on a majority.
 */
function isBeingPromoted(k: Keeper): boolean {
  const { role } = k;
  if (role.kind === 'down' && role.server !== 'unknown') return false;
  // Assume that the server is writable: the last observation may predate the promotion request.
  if (role.kind === 'down' && role.wasMaster) return true;
  if (role.kind === 'electing' && role.cause === 'failover' && mayHaveLeftRecovery(role)) return true;
  const { observation } = ownLink(k);
  if (observation !== null && hasBootedAsPromoted(observation)) return true;
  // This also covers a server that has left recovery. Until it has written its cluster state, only the lease
  // of that election entitles it to write.
  return (
    observation !== null &&
    promised(observation).length > 0 &&
    (observation.inRecovery || hasUnrecordedPromotion(observation))
  );
}

/**
 * A restart cancels a promotion request, but not the timeline that it created. A server that was fenced since
 * is writable only because an operator made it so.
 */
function hasBootedAsPromoted(observation: Observation): boolean {
  if (observation.inRecovery || observation.fenced || !hasUnrecordedPromotion(observation)) return false;
  return parseOrigins(observation.primaryConninfo).some(
    ({ timeline, promisedBy }) =>
      promisedBy !== undefined && promisedBy !== observation.startedAt && timeline === observation.timeline,
  );
}

/**
 * Until a majority shows the removal, voters that lack it may need this server's vote. So a server that is
 * down or rejoining is brought up as usual.
 */
function mayBeMissed(k: Keeper): boolean {
  return (k.role.kind === 'down' || k.role.kind === 'rejoining') && !isRemovalOnMajority(k);
}

function isRemovalOnMajority(k: Keeper): boolean {
  const without = votersOf(k).filter(({ name }) => {
    const clusterState = linkOf(k, name)?.observation?.registry;
    return clusterState != null && !allServers(clusterState).has(k.settings.name);
  });
  return without.length >= neededVotes(k);
}

/** The same case for a standby that goes down after its worker went idle, before it replayed its removal. */
function isLostTooSoon(k: Keeper): boolean {
  if (k.role.kind !== 'idle' || !isGone(ownLink(k))) return false;
  const { observation } = ownLink(k);
  return (
    observation?.inRecovery === true &&
    allServers(observation.registry).has(k.settings.name) &&
    !isRemovalOnMajority(k)
  );
}

/**
 * A rewind or copy cannot be cancelled, so the worker waits for it. An idle worker would start that server,
 * or begin a second copy, when its node is added again.
 */
function isBeingRemade({ role }: Keeper): boolean {
  return role.kind === 'rejoining' && !Number.isFinite(role.pausedUntil);
}

/** The take-over has removed this node, so the rules for a removal do the rest. */
export function ingestTakeOver(k: Keeper, turn: Turn, registry: Registry): void {
  if (k.registry !== null && registry.epoch <= k.registry.epoch) return;
  note(k, turn, 'site-replaced', { master: registry.master ?? '-', epoch: registry.epoch });
  adopt(k, registry);
}

export function forgetIfRemoved(k: Keeper, turn: Turn): void {
  if (k.registry === null || isRegistered(k) || isBeingRemade(k)) return;
  if (isLostTooSoon(k)) enterDown(k, turn, false);
  if ((k.role.kind === 'idle' || k.role.kind === 'starting') && !isBeingPromoted(k)) return;
  if (k.role.kind === 'down' && (k.role.server === 'retiring' || k.role.server === 'retire-again')) return;
  const mayWrite = (isLeftover(k) && k.role.kind !== 'down') || isBeingPromoted(k);
  if (!mayWrite && mayBeMissed(k)) return;
  if (!mayWrite && isReplica(k) && ['replica', 'down', 'rejoining'].includes(k.role.kind)) return;
  if (!isReplica(k)) note(k, turn, 'removed');
  if (mayWrite) return retire(k, turn);
  releaseVotes(k, turn);
  k.role = { kind: 'idle', removed: true };
}
