/** The decisions of a standby: which master it follows, and when that master counts as gone. */

import { followsNobody, isMarkedAsCopy } from '../detection/following.js';
import { reportMasterLease } from '../detection/master-lease.js';
import { watchVoters, watchVotersSlowly } from '../detection/polling.js';
import { isMyTurn, isOutOfTurn, yieldsUntil } from '../detection/succession.js';
import { evaluateSuspicion, watchMaster } from '../detection/suspicion.js';
import { startElection } from '../election/election-round.js';
import { pollFailoverRequest, revokeAcceptedLoss } from '../election/failover-request.js';
import { isAskedToPromote } from '../history/ranking.js';
import { releaseVotes } from '../lease/lease.js';
import { isSurvivorPair } from '../lease/two-nodes.js';
import {
  isConnected,
  linkOf,
  livingMaster,
  masterLink,
  observe,
  ownLink,
  seenSince,
  voterNamed,
  votersOf,
} from '../links/links.js';
import { due, note, send, type Turn } from '../links/turn.js';
import { handoverIn, isInMaintenance, priorityOf } from '../model/plan.js';
import type { Keeper, Standby } from '../model/state.js';
import { failoverTimeMs, holdNames, type Observation } from '../model/types.js';
import { enterDown } from '../own-server/own-server.js';
import { awaitFormerMaster } from '../replication/awaited-standby.js';
import { isVoter } from '../replication/membership.js';
import { endStalledReceiver } from '../replication/stalled-receiver.js';
import { rejoinIfNeeded } from './coming-back.js';
import { endWrongReceiver, followsDeadEnd, leaveDeadEnd } from './leaving.js';
import { avoidRestoredMaster } from './restored-master.js';
import { isGone } from './starting.js';

const readingPollMs = 500;
const successorPollMs = 100;

export function decideStandby(k: Keeper, turn: Turn, role: Standby): void {
  const own = ownLink(k);
  if (own.session !== 'open') {
    if (isGone(own)) return enterDown(k, turn, false);
    if (own.session === 'late') watchVoters(k, turn);
    return;
  }
  if (isMasterUnderHold(k)) watchVotersSlowly(k, turn);
  else watchVoters(k, turn);
  const { observation } = own;
  if (observation === null || !seenSince(own, Number.NEGATIVE_INFINITY)) return;
  if (!observation.inRecovery) return startElection(k, turn, 'claim', k.now, k.now);
  if (k.registry === null || voterNamed(k, k.settings.name) === undefined) return;
  // A copy of a node lacks what that node has confirmed. It neither rejoins nor stands for election (I33).
  if (isMarkedAsCopy(observation.primaryConninfo)) return;
  // After a start the standby reads its local WAL. Poll often, to learn where that WAL ends before the server
  // that it points at can be copied from another history.
  if (!observation.readToEnd) observe(k, turn, own, readingPollMs);
  restUnderHold(k, turn, role, observation);
  lengthenRetry(k, turn, observation);
  if (followsNobody(observation)) endWrongReceiver(k, turn, role, observation);
  // A registered node that is not a voter (its address changed while it was away) must rejoin before it
  // votes. It never stands for election.
  const votes = isVoter(k, k.settings.name);
  const master = livingMaster(k);
  if (master?.observation) {
    role.blocked = null;
    revokeAcceptedLoss(k, turn);
    reportMasterLease(k, turn, role, master);
    const leftAlone = isInMaintenance(k.registry, k.settings.name);
    if (!leftAlone && avoidRestoredMaster(k, turn, role, master)) return;
    if (!leftAlone && rejoinIfNeeded(k, turn, role, master, master.observation, observation)) return;
    if (!leftAlone) endStalledReceiver(k, turn, master);
    if (own.vote !== null) releaseVotes(k, turn);
  } else if (followsDeadEnd(k, turn, role, observation)) {
    leaveDeadEnd(k, turn, role, observation);
  } else if (own.vote !== null) {
    // The local vote was taken for a rejoin. The master is gone, so free the vote for a candidate.
    releaseVotes(k, turn);
  } else if (votes && k.registry.master === k.settings.name) {
    // This node was the last master and is now a standby. It waits for nobody but the target of its
    // switchover.
    if (pollFailoverRequest(k, turn, role.suspectAfter)) return;
    const yieldsTo = yieldsUntil(k);
    // This may be the new master's only standby, so poll for the new cluster state instead of waiting for it.
    const successor = Number.isFinite(yieldsTo) ? linkOf(k, handoverIn(k.registry)?.target ?? '') : undefined;
    if (successor !== undefined) observe(k, turn, successor, successorPollMs);
    const since = Math.max(role.suspectAfter, own.observedAt, yieldsTo);
    if (ownPriority(k) > 0 && !isOutOfTurn(k, observation) && due(k, turn, since))
      startElection(k, turn, 'failover', null, k.now);
    return;
  }
  if (!votes) return;
  if (master === undefined && pollFailoverRequest(k, turn, role.suspectAfter)) return;
  if (isOutOfTurn(k, observation)) {
    role.suspicion = null;
    return;
  }
  if (isMyTurn(k, turn)) {
    if (ownPriority(k) === 0 || !due(k, turn, role.suspectAfter)) return;
    role.suspicion = null;
    note(k, turn, 'handover-received', { master: k.registry.master ?? '-' });
    awaitFormerMaster(k);
    return startElection(k, turn, 'failover', null, k.now);
  }
  watchMaster(k, turn, role);
  const since = role.suspicion?.since;
  const verdict = role.suspicion === null ? 'seen' : evaluateSuspicion(k, turn, role);
  if (verdict !== 'gone' || since === undefined) return;
  note(k, turn, 'election-started', { master: k.registry.master ?? '-', askedMs: Math.round(k.now - since) });
  if (ownPriority(k) === 0) {
    note(k, turn, 'election-aborted', { why: 'priority 0 here: this node is never promoted automatically' });
    role.suspicion = null;
    role.suspectAfter = k.now + k.settings.keepaliveTimeMs;
    return;
  }
  if (isSurvivorPair(k)) note(k, turn, 'two-nodes');
  startElection(k, turn, 'failover', null, since);
}

/** True until a poll shows that the master has released the commits. A poll from an older epoch precedes its promotion. */
function isMasterUnderHold(k: Keeper): boolean {
  const link = masterLink(k);
  if (link?.session !== 'open' || link.observation?.names !== holdNames) return false;
  return !link.observation.inRecovery || link.observation.registry?.epoch !== k.registry?.epoch;
}

const holdEveryMs = 10_000;

/**
 * A standby sets the commit hold on itself while its own cluster state desires sync. The master sets it too,
 * but a standby can stream, acknowledge and be elected without the master holding its vote. A hold set just
 * before pg_promote might take effect too late.
 *
 * A standby that the previous worker asked to promote also gets the hold, because it may leave recovery
 * beside another master.
 */
function restUnderHold(k: Keeper, turn: Turn, role: Standby, observation: Observation): void {
  const { names, registry } = observation;
  if (registry === null || names === holdNames) return;
  if (registry.syncWished === 0 && !isAskedToPromote(observation)) return;
  const { name } = k.settings;
  // A node that is being removed leaves without the commit hold.
  if (!k.registry?.nodes.some((node) => node.name === name) || isInMaintenance(k.registry, name)) return;
  if (!due(k, turn, role.heldAt + holdEveryMs)) return;
  if (send(k, turn, ownLink(k), { kind: 'set-names', names: holdNames })) role.heldAt = k.now;
}

/**
 * Resets the short wal_retrieve_retry_interval of an election after T without a WAL receiver. Otherwise a
 * standby whose source stays away would reconnect, and log that, a hundred times a second.
 */
function lengthenRetry(
  k: Keeper,
  turn: Turn,
  { retryOverride, walReceiver, primaryConninfo }: Observation,
): void {
  if (!retryOverride || walReceiver !== null) {
    k.shortRetry = null;
    return;
  }
  if (k.shortRetry?.conninfo !== primaryConninfo) k.shortRetry = { conninfo: primaryConninfo, since: k.now };
  if (!due(k, turn, k.shortRetry.since + failoverTimeMs(k.settings))) return;
  if (send(k, turn, ownLink(k), { kind: 'reset-retry' })) k.shortRetry = null;
}

function ownPriority(k: Keeper): number {
  return priorityOf(k.registry, k.settings.name, k.settings.priority);
}

/** State name of a standby: connected while its master answers, alone when less than a majority does. */
export function standbyState(k: Keeper, role: Standby): string {
  const own = ownLink(k);
  if (isInMaintenance(k.registry, k.settings.name)) return 'maintenance';
  if (own.observation?.fenced === true) return 'fenced';
  if (role.blocked !== null) return 'standby:blocked';
  const isMasterThere = isConnected(masterLink(k));
  // Report "alone" even during a suspicion. Without a majority, suspicions repeat and lead nowhere.
  if (!isMasterThere && !reachesMajority(k)) return 'standby:alone';
  if (role.suspicion !== null) return 'standby:suspecting';
  return isMasterThere ? 'standby:connected' : 'standby:ready';
}

function reachesMajority(k: Keeper): boolean {
  const reachable = votersOf(k).filter((voter) => linkOf(k, voter.name)?.session === 'open').length;
  return reachable * 2 > votersOf(k).length;
}
