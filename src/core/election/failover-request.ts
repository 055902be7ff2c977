/**
 * The operator's failover request (`pgkeeper failover`) in a cluster without a master.
 *
 * The request is a lock that the operator's session holds on the chosen node. That node's worker obeys it for
 * as long as the lock is held, and stands for election at once. If the request accepts a loss, the election
 * goes on without a majority, and without acknowledged commits that only lost members have.
 */

import { masterHeardAt } from '../detection/suspicion.js';
import { neededVotes } from '../lease/lease.js';
import { linkOf, masterLink, ownLink, votersOf } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import { removedAddresses } from '../model/removed-address.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, type Registry, type Voter } from '../model/types.js';
import { startElection } from './election-round.js';

const readEveryMs = 1000;
/** A request that has not been seen again for this long counts as cancelled. */
const validMs = 2500;

/** Polls for a failover request while there is no master. Returns true if it has started an election. */
export function pollFailoverRequest(k: Keeper, turn: Turn, suspectAfter: number): boolean {
  readFailoverRequest(k, turn);
  const { failoverRequest: request, registry } = k;
  if (request === null || k.now - request.heardAt > validMs || registry === null || k.now < suspectAfter)
    return false;
  const here = votersOf(k).filter((voter) => isHere(k, voter));
  const acceptLoss = isLossAccepted(k);
  const without = votersOf(k).filter((voter) => !here.includes(voter));
  const givesUp = acceptLoss && here.length < neededVotes(k);
  if (givesUp && !without.every((voter) => isSilent(k, turn, voter))) return false;
  note(k, turn, 'operator-failover', {
    acceptLoss,
    here: here.map(({ name }) => name).join(', '),
    without: without.map(({ name }) => name).join(', ') || 'nobody',
    ...(givesUp && { removedJson: JSON.stringify(removedAddresses(without)) }),
  });
  startElection(k, turn, 'failover', null, k.now);
  if (k.role.kind !== 'electing') return true;
  k.role.byOperator = true;
  k.role.lossAccepted = acceptLoss;
  if (givesUp) goOnWith(k, registry, here);
  return true;
}

/** True if the request last read accepts a loss, and no master has been seen since it was made. */
export function isLossAccepted(k: Keeper): boolean {
  return k.failoverRequest?.acceptLoss === true && !k.isLossOutdated;
}

/**
 * Called when there is a master again. The operator has not agreed to lose what that master acknowledges, so
 * no loss counts as accepted until the request has been seen to be cancelled.
 */
export function revokeAcceptedLoss(k: Keeper, turn: Turn): void {
  if (k.failoverRequest?.acceptLoss !== true) return;
  k.isLossOutdated = true;
  readFailoverRequest(k, turn);
}

/** Like `revokeAcceptedLoss`, for an unreachable master that has sent to a WAL receiver since the request. */
export function revokeAcceptedLossIfMasterHeard(k: Keeper, arrived: Arrived): void {
  const request = k.failoverRequest;
  if (request?.acceptLoss !== true || masterLink(k)?.session === 'open') return;
  const heardAt = masterHeardAt(k, arrived);
  if (heardAt > request.since) k.isLossOutdated = true;
}

function readFailoverRequest(k: Keeper, turn: Turn): void {
  const own = ownLink(k);
  if (
    due(k, turn, k.failoverRequestAskedAt + readEveryMs) &&
    isIdle(own) &&
    send(k, turn, own, { kind: 'read-failover-request' })
  )
    k.failoverRequestAskedAt = k.now;
}

function isHere(k: Keeper, voter: Voter): boolean {
  const link = linkOf(k, voter.name);
  return voter.name === k.settings.name || (link?.session === 'open' && link.observation !== null);
}

/**
 * True if the voter has not answered for T, while this worker kept trying. A voter whose session is still
 * opening, or was cut a moment ago, is not lost.
 */
function isSilent(k: Keeper, turn: Turn, voter: Voter): boolean {
  const heardAt = Math.max(linkOf(k, voter.name)?.lastAlive ?? Number.NEGATIVE_INFINITY, k.awakeSince);
  return due(k, turn, heardAt + failoverTimeMs(k.settings));
}

/**
 * Reduces the voters to those in `here`. Only this worker and this election use the reduced cluster state,
 * until the new epoch records it.
 */
function goOnWith(k: Keeper, registry: Registry, here: readonly Voter[]): void {
  const names = new Set(here.map(({ name }) => name));
  const forced = {
    ...registry,
    version: registry.version + 1,
    voters: here,
    nodes: registry.nodes.filter(({ name }) => names.has(name)),
  };
  k.forced = { before: registry, forced };
  k.registry = forced;
}

/** Restores the previous voters if the forced election has ended without a new epoch. */
export function forgetForced(k: Keeper): void {
  if (k.forced === null) return;
  const { before, forced } = k.forced;
  if (k.registry === forced && k.role.kind === 'electing' && k.role.lossAccepted) return;
  if (k.registry === forced) k.registry = before;
  k.forced = null;
}

export function ingestFailoverRequest(k: Keeper, { answer, voter }: Arrived): void {
  if (answer.kind !== 'failover-request' || voter !== k.settings.name) return;
  const since = k.failoverRequest?.acceptLoss === answer.acceptLoss ? k.failoverRequest.since : k.now;
  k.failoverRequest =
    answer.acceptLoss === null ? null : { acceptLoss: answer.acceptLoss, heardAt: k.now, since };
  if (answer.acceptLoss !== true) k.isLossOutdated = false;
}
