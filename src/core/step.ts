/**
 * One step of the keeper: take in an event, decide, and return effects and log records. This file only
 * dispatches. Time is the worker's monotonic clock in ms, and `wakeAt` requests the next wake-up.
 */

import { ingestFreshness } from './detection/cut-off.js';
import { searchMaster } from './detection/master-search.js';
import { watchVoters } from './detection/polling.js';
import { ingestHearing, ingestIndirectAnswer } from './detection/suspicion.js';
import { ingestWalComparison } from './detection/wal-comparison.js';
import { decideElection, ingestElection } from './election/election.js';
import { ingestMasterPosition } from './election/failover-lag.js';
import {
  forgetForced,
  ingestFailoverRequest,
  revokeAcceptedLossIfMasterHeard,
} from './election/failover-request.js';
import { trackLostWal } from './election/lost-wal.js';
import { trackStaleData } from './election/stale-candidate.js';
import { hasObsoletePromotion } from './history/ranking.js';
import { ingestFencingWindow } from './lease/fencing-window.js';
import { watchRenewals } from './lease/late-renewal.js';
import { finishReleases, ingestVote, renewVotes, updateVoterSignals } from './lease/lease.js';
import { ingestNotice } from './lease/notice.js';
import { trackPause } from './lease/pause.js';
import { ingestPermit, signalWatcher, trackLateness } from './lease/permit.js';
import { trackTieBreak } from './lease/tie-break.js';
import { warnOfTwoNodes } from './lease/two-nodes.js';
import {
  heartbeatMs,
  ingestLink,
  livingMaster,
  markLateLinks,
  masterLink,
  matchLinks,
  observe,
  openLinks,
  ownLink,
  seenSince,
} from './links/links.js';
import { ingestLocalClusterState } from './links/local-cluster-state.js';

import { trackPatience } from './links/patience.js';

import { isAtRest, sendRestingHeartbeats, skipsDecisions, trackRest } from './links/rest.js';

import { postponesLogin, trackDelays } from './links/starvation.js';
import { due, isIdle, newTurn, note, send, type Turn, wake } from './links/turn.js';
import type { KeeperEvent } from './model/events.js';
import { isInMaintenance, isMasterLeaving } from './model/plan.js';
import { isReplica } from './model/replicas.js';
import type { Arrived, Keeper, Link } from './model/state.js';
import { ingestDiskStall, ingestWalProgress } from './own-server/disk-stall.js';
import { decideDown, ingestDown, retire } from './own-server/own-server.js';
import { decideRejoin, ingestRebuild, ingestRejoin } from './own-server/rejoin.js';
import { ingestUsability, replaceIfRefusing } from './own-server/unusable-master.js';
import { trackAwaitedStandby } from './replication/awaited-standby.js';
import { ingestNextMaster } from './replication/membership.js';
import { ingestHandOver, trackResignation } from './resignation.js';
import { decideMaster, ingestMaster, masterState } from './roles/master.js';
import { ingestMissingWal } from './roles/missing-wal.js';
import {
  forgetDroppedSchema,
  forgetIfRemoved,
  ingestTakeOver,
  isLeftover,
  isStandalone,
} from './roles/removal.js';
import { decideReplica } from './roles/replica.js';
import { fenceIfRestored } from './roles/restored-master.js';
import { decideStandby, standbyState } from './roles/standby.js';
import { decideStarting, isRegistered } from './roles/starting.js';
import { notePools, watchPools } from './switchover/pools.js';

/** Limit on role changes in one step. More than this without a new event would be a loop. */
const roleChangesPerStep = 8;

export function step(k: Keeper, event: KeeperEvent, now: number): Turn {
  if (now < k.now) throw new Error('invariant: monotonic time went backwards');
  if (now - k.now > k.settings.leaseTtlMs) k.awakeSince = now;
  k.now = now;
  trackDelays(k);
  trackPatience(k);
  // A gap in the lease must be seen before a new vote closes it.
  trackTieBreak(k);
  trackLateness(k);
  const turn = newTurn();
  const arrived = ingest(k, turn, event);
  // The renewals of a step without decisions count too.
  if (isAtRest(k)) watchRenewals(k, turn, event);
  trackRest(k, turn, event, arrived);
  if (skipsDecisions(k, turn, event, arrived)) turn.isHeartbeat = true;
  else decideAll(k, turn, event);
  k.delays.wakeAt = turn.wakeAt;
  return turn;
}

function decideAll(k: Keeper, turn: Turn, event: KeeperEvent): void {
  markLateLinks(k, turn, event);
  const rests = isAtRest(k);
  trackResignation(k);
  trackTieBreak(k);
  finishReleases(k, turn);
  searchMaster(k, turn);
  matchLinks(k, turn);
  forgetIfRemoved(k, turn);
  endPromisedInVain(k, turn);
  fenceIfRestored(k, turn);
  trackPause(k, turn);
  trackAwaitedStandby(k, turn);
  decideUntilStable(k, turn);
  trackStaleData(k, turn);
  forgetForced(k);
  if (k.role.kind !== 'replica') warnOfTwoNodes(k, turn);
  watchPools(k, turn);
  signalWatcher(k, turn);
  renewVotes(k, turn);
  watchRenewals(k, turn, event);
  updateVoterSignals(k, turn);
  report(k, turn);
  openLinks(k, turn);
  listen(k, turn);
  k.decideAt = turn.wakeAt;
  if (isAtRest(k)) sendRestingHeartbeats(k, turn);
  // The roles have left out their polls.
  else if (rests) wake(k, turn, k.now);
}

function ingest(k: Keeper, turn: Turn, event: KeeperEvent): Arrived | null {
  if (event.kind === 'settings') {
    k.formerFencingWaitEndsAt = Math.max(k.formerFencingWaitEndsAt, k.now + (k.settings.fencingWaitMs ?? 0));
    k.settings = event.settings;
    // Restart the silence timer: a shorter T must not apply to polls that were sent at the old interval.
    if (k.role.kind === 'master') k.role.ownAliveAt = k.now;
    k.renewals.majorityAt = null;
  }
  if (event.kind === 'note') note(k, turn, event.code, event.details);
  if (event.kind === 'disk-stalled') ingestDiskStall(k, turn, event);
  if (event.kind === 'taken-over') ingestTakeOver(k, turn, event.registry);
  if (event.kind === 'next-master') ingestNextMaster(k, turn, event);
  if (event.kind === 'await-replicas') k.awaitsReplicasUntil = k.now + event.forMs;
  if (event.kind === 'avoided-targets') [k.avoidedTargets, k.cutOffTargets] = [event.names, event.cutOff];
  if (event.kind === 'routing') k.routingNeedsWorker = event.needsWorker;
  if (event.kind === 'unfit-voters') k.unfitVoters = event.names;
  if (event.kind === 'data-stale') k.staleSince = k.now;
  if (event.kind === 'rebuild') ingestRebuild(k, turn, event);
  if (event.kind === 'wal-compared') ingestWalComparison(k, turn, event);
  if (event.kind === 'hint') for (const link of k.links.values()) hintLink(k, link.voter);
  if (event.kind === 'hook-done' && event.hook === 'fencing') k.fencingRuns = false;
  if (event.kind === 'hook-done' && event.ran) {
    const { hook, event: cause, detail } = event;
    note(k, turn, event.ok ? 'command-done' : 'command-failed', { hook, event: cause, detail });
  }
  notePools(k, turn, event);
  const arrived = ingestLink(k, turn, event);
  if (arrived !== null) {
    ingestNotice(k, turn, arrived);
    ingestVote(k, turn, arrived);
    ingestLocalClusterState(k, arrived);
    ingestHandOver(k, arrived);
    ingestFencingWindow(k, arrived);
    ingestWalProgress(k, arrived);
    ingestPermit(k, arrived);
    trackLostWal(k);
    ingestReport(k, arrived);
    ingestFailoverRequest(k, arrived);
    ingestHearing(k, arrived);
    ingestFreshness(k, arrived);
    ingestMasterPosition(k, arrived);
    revokeAcceptedLossIfMasterHeard(k, arrived);
    forgetDroppedSchema(k, turn, arrived);
  }
  const { role } = k;
  switch (role.kind) {
    case 'standby':
      if (event.kind === 'indirect-answer' && role.suspicion?.round === event.round) {
        ingestIndirectAnswer(role.suspicion, event.via, event.sees);
      }
      if (arrived !== null) ingestMissingWal(role, arrived);
      break;
    case 'replica':
      if (arrived !== null) ingestMissingWal(role, arrived);
      break;
    case 'electing':
      ingestElection(k, turn, role, event, arrived);
      break;
    case 'master':
      ingestMaster(k, turn, role, event, arrived);
      break;
    case 'down':
      if (role.trials !== undefined) ingestUsability(k, role.trials, event, null);
      ingestDown(k, turn, role, event);
      break;
    case 'rejoining':
      ingestRejoin(k, turn, role, event);
      break;
    case 'starting':
    case 'idle':
      break;
  }
  return arrived;
}

/** After a hint, poll the local server and the master again at once. */
function hintLink(k: Keeper, voter: string): void {
  if (voter !== k.settings.name && voter !== k.registry?.master) return;
  const link = k.links.get(voter);
  if (link !== undefined) link.observedAt = Math.min(link.observedAt, k.now - k.settings.keepaliveTimeMs);
  if (k.role.kind === 'master') k.role.desiredSyncReadAt = Number.NEGATIVE_INFINITY;
}

/** A refused connection counts as an answer too, because a server that is down has to be started. */
function hasAnswered({ observation, failure }: Link): boolean {
  return observation !== null || failure !== null;
}

/**
 * Kills and fences a standby that the previous worker asked to promote, once another node has become master.
 * Nothing else cancels a promotion request. There are two exceptions. Without a live master to rejoin, this
 * may be the only node that can lead, and a fenced server cannot. In maintenance nobody would restart the
 * server, and it is under the commit hold anyway.
 */
function endPromisedInVain(k: Keeper, turn: Turn): void {
  const { role, registry } = k;
  if (role.kind !== 'standby' && role.kind !== 'idle') return;
  const { observation } = ownLink(k);
  const master = livingMaster(k);
  if (
    observation === null ||
    registry === null ||
    master === undefined ||
    !hasObsoletePromotion(observation, registry)
  )
    return;
  if (isInMaintenance(registry, k.settings.name)) return;
  note(k, turn, 'promotion-void', { master: master.voter, epoch: registry.epoch });
  retire(k, turn);
}

function decideUntilStable(k: Keeper, turn: Turn): void {
  for (let i = 0; i < roleChangesPerStep; i++) {
    const before = k.role;
    decide(k, turn);
    trackResignation(k);
    trackTieBreak(k);
    if (k.role === before) return;
  }
}

function decide(k: Keeper, turn: Turn): void {
  const { role } = k;
  switch (role.kind) {
    case 'starting':
      return decideStarting(k, turn);
    case 'idle':
      observe(k, turn, ownLink(k), Math.min(1000, heartbeatMs(k)));
      // A node that is registered again may never receive or replay that cluster state, so poll the others.
      if (!isStandalone(k)) watchVoters(k, turn, ownLink(k));
      if (isLeftover(k) && ownLink(k).session === 'open') return retire(k, turn);
      if ((isRegistered(k) || isReplica(k)) && hasAnswered(ownLink(k))) k.role = { kind: 'starting' };
      return;
    case 'standby':
      return decideStandby(k, turn, role);
    case 'replica':
      return decideReplica(k, turn, role);
    case 'electing':
      return decideElection(k, turn, role);
    case 'master':
      return decideMaster(k, turn, role);
    case 'down':
      if (replaceIfRefusing(k, turn, role)) return;
      return decideDown(k, turn, role);
    case 'rejoining':
      return decideRejoin(k, turn, role);
  }
}

/** Wait this long after a refused report, because a full disk would refuse the next one too. */
const reportPauseMs = 5000;

/** Writes this worker's events and state to the master's tables when the session there is idle. */
function report(k: Keeper, turn: Turn): void {
  const link = reportLink(k);
  if (
    link?.observation === undefined ||
    link.observation === null ||
    link.observation.inRecovery ||
    !isIdle(link)
  )
    return;
  // Require a poll on this session. An older one may predate a restart of the master, and the report would
  // then end each new session in turn.
  if (!seenSince(link, link.openedAt)) return;
  if (k.role.kind === 'master' && (k.role.change !== null || k.role.pending !== null)) return;
  // A master without its lease may be cut off, and its rewind would then remove the events.
  if (k.role.kind === 'master' && k.role.usesPermit) return;
  const state = stateName(k);
  if (k.journal.length === 0 && state === k.reportedState) return;
  if (!due(k, turn, k.reportAfter)) return;
  // A master's report needs a login.
  if (postponesLogin(k, k.journal[0]?.at ?? 0)) return;
  send(k, turn, link, { kind: 'report', events: k.journal.slice(0, 50), state });
}

/** A node whose server is down reports too. Its events explain why, and the server may stay down for long. */
function reportLink(k: Keeper): Link | undefined {
  if (k.role.kind === 'master') return ownLink(k);
  if (k.role.kind === 'standby') return masterLink(k);
  return ['down', 'rejoining', 'replica'].includes(k.role.kind) ? livingMaster(k) : undefined;
}

function ingestReport(k: Keeper, arrived: Arrived): void {
  if (arrived.command.kind !== 'report') return;
  if (arrived.answer.kind === 'busy') k.reportAfter = k.now + reportPauseMs;
  if (arrived.answer.kind !== 'done') return;
  const sent = new Set(arrived.command.events);
  const rest = k.journal.filter((record) => !sent.has(record));
  k.journal.splice(0, k.journal.length, ...rest);
  k.reportedState = arrived.command.state;
}

/** A replica does not listen: no change is urgent for it, and it saves a session on the master. */
function listen(k: Keeper, turn: Turn): void {
  const master = isMasterLeaving(k.registry) || isReplica(k) ? null : (k.registry?.master ?? null);
  const conninfo = master === null ? null : (k.links.get(master)?.conninfo ?? null);
  if (k.listening.voter === master && k.listening.conninfo === conninfo) return;
  k.listening = { voter: master, conninfo };
  turn.effects.push({
    kind: 'listen',
    voter: master,
    conninfo: master === k.settings.name ? null : conninfo,
  });
}

/** The node's state as users see it: the names of pg_keeper 2.0, plus those that pgkeeper adds. */
export function stateName(k: Keeper): string {
  const { role } = k;
  const writable = ownLink(k).observation?.inRecovery === false;
  switch (role.kind) {
    case 'starting':
    case 'idle':
      if (role.kind === 'starting' && role.asStandby === true && ownLink(k).observation === null)
        return 'fenced';
      return writable ? 'master:ready' : 'standby:ready';
    case 'standby':
      return standbyState(k, role);
    case 'replica':
      return ownLink(k).observation?.fenced === true && role.shown === 'waiting'
        ? 'fenced'
        : `replica:${role.shown}`;
    case 'electing':
      return role.cause === 'claim' ? 'master:ready' : 'standby:electing';
    case 'master':
      return masterState(k, role);
    case 'down':
      // Other nodes put off their rejoin while this one is between two tries (roles/rejoin-order.ts).
      if (role.unfinished === true) return 'rejoining';
      // A server that is still being killed may write. Report 'fenced' only afterwards: other nodes rely on
      // it.
      return role.server === 'retired' || role.server === 'starting' ? 'fenced' : 'unreachable';
    case 'rejoining':
      return 'rejoining';
  }
}
