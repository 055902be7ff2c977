/**
 * The decisions of a master that holds the lease: renew it, reconcile the nodes whose votes it holds, and
 * keep the cluster state on a majority. The synchronous set and the voters are managed in replication/.
 */

import { isPointedAt } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { claimUnderHold, enterReclaim, startElection } from '../election/election-round.js';
import { releaseVotesForRejoins } from '../election/new-epoch.js';
import { isOtherHistory, isSettled } from '../history/ranking.js';
import { awaitsFencingBeforeChange } from '../lease/fencing-window.js';
import {
  canSpare,
  hasLease,
  isNewlyHeld,
  leaseUntil,
  noteLapse,
  releaseVoteForRejoin,
  releaseVotes,
  tryVotes,
} from '../lease/lease.js';
import { isLeftOver, isOutvoted, outvotedBy } from '../lease/outvoted.js';
import { continueInPause, endPause, isLeftAlone } from '../lease/pause.js';
import { excusesServer, excusesSilence, isSpared, sampleEveryMs } from '../lease/permit.js';
import { writeToWitnesses } from '../lease/witness.js';
import {
  allServers,
  heartbeatMs,
  linkOf,
  observe,
  ownLink,
  seenSince,
  voterNamed,
  votersOf,
} from '../links/links.js';
import { trustsLocalClusterState } from '../links/local-cluster-state.js';
import { isAtRest, streamPollMs } from '../links/rest.js';
import { isStarvedMaster } from '../links/starvation.js';
import { alignedMs, due, note, send, type Turn, wake } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Master } from '../model/master-state.js';
import { isInMaintenance, openRequest } from '../model/plan.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import {
  failoverTimeMs,
  holdNames,
  isDegraded,
  isOnThisHistory,
  type Observation,
  type Voter,
} from '../model/types.js';
import { probeLogins } from '../own-server/logins.js';
import {
  enterDown,
  isAlone,
  mustFence,
  probeOwnServer,
  retire,
  silenceTimeoutMs,
} from '../own-server/own-server.js';
import { ingestUsability, replaceIfUnusable } from '../own-server/unusable-master.js';
import { mayNeverSettle, watchArchiveReaders } from '../replication/archive-readers.js';
import { mayWitnessesHave, trackEstablished } from '../replication/established.js';
import { decideSenders, ingestSenders } from '../replication/foreign-senders.js';
import { trackLagging } from '../replication/lagging-members.js';
import { decideSync, ingestSync } from '../replication/master-sync.js';
import { decideMembership, ingestMembership } from '../replication/membership.js';
import { isStuck } from '../replication/sync-change.js';
import { namesPools } from '../switchover/pools.js';
import { decideHandover, ingestHandover } from '../switchover/switchover.js';
import { reconcileStandby } from './reconcile-standbys.js';
import { decideSpared, endSparing } from './spared-master.js';

function ownPollMs(k: Keeper, m: Master): number {
  // A new master resumes the pools only after its first poll, and their clients wait.
  if (namesPools(k) && openRequest(k.registry) !== null && !seenSince(ownLink(k), m.since)) return 0;
  // A standby that no poll has shown for T would leave the synchronous set.
  if (isStarvedMaster(k)) return failoverTimeMs(k.settings) / 3;
  return streamPollMs(k);
}

export function decideMaster(k: Keeper, turn: Turn, m: Master): void {
  const own = ownLink(k);
  if (own.session !== 'open') {
    if (own.session === 'none' && own.failure !== null) loseOwnSession(k, turn, m);
    return;
  }
  decideLease(k, turn, m);
  if (k.role !== m) return;
  if (own.observation !== null && seenSince(own, m.since) && own.observation.inRecovery) {
    // Somebody has turned this server into a standby. It is not master, whatever the cluster state says.
    releaseVotes(k, turn);
    k.role = { kind: 'starting' };
    return;
  }
  if (!isLeftAlone(k) && isFrozen(k, turn, m)) {
    note(k, turn, 'server-frozen', { silentMs: Math.round(k.now - Math.min(m.ownAliveAt, own.lastAlive)) });
    return retire(k, turn);
  }
  // Check this before reconciling standbys: against another master's cluster state, no ballot seems too high.
  if (isOverruled(k, own.observation)) {
    note(k, turn, 'newer-master', { master: k.registry?.master ?? 'nobody', epoch: k.registry?.epoch ?? 0 });
    return retire(k, turn);
  }
  probeOwnServer(k, turn, m);
  probeLogins(k, turn, m);
  if (replaceIfUnusable(k, turn, m)) return;
  tryVotes(k, turn, unheld(k, turn, m), Math.min(500, k.settings.leaseTtlMs / 6));
  releaseVoteForRejoin(k, turn, (voter) => mayLeaveNow(k, turn, m, voter));
  const everyMs = isStarvedMaster(k) ? failoverTimeMs(k.settings) : heartbeatMs(k);
  const fought = m.lapsedAt === null ? outvotedBy(k) : undefined;
  const leftOver = fought === undefined || isLeftOver(k, turn, fought);
  if (fought !== undefined && leftOver === false) return noteOutvoted(k, turn, m, fought);
  for (const link of k.links.values()) {
    const isNew = isNewlyHeld(link);
    // Skip every voter with a higher ballot, because re-pointing it would overwrite that ballot.
    const isInDoubt = leftOver === null && link.observation !== null && isOutvoted(k, link.observation);
    if (isNew || !isAtRest(k))
      observe(
        k,
        turn,
        link,
        isNew ? 0 : alignedMs(link.observedAt, link === own ? ownPollMs(k, m) : everyMs),
      );
    if (link !== own && m.lapsedAt === null && !isNew && !isInDoubt) reconcileStandby(k, turn, link);
  }
  // Change nothing while a ballot is in doubt. That election may have produced a cluster state that lacks
  // what this master would write on its voters.
  if (m.lapsedAt !== null || leftOver === null) return;
  if (own.observation === null || !seenSince(own, m.since)) return;
  // A commit of this worker can outlive its session, and keeps that session's vote until it ends. So the
  // cluster state read here may be stale until the worker holds the local vote again.
  if (votersOf(k).length > 1 && !trustsLocalClusterState(k)) return;
  if (own.observation.fenced && !m.fenceCleared) m.fenceCleared = send(k, turn, own, { kind: 'clear-fence' });
  endPause(k, turn);
  watchArchiveReaders(k, turn, 250);
  trackEstablished(k, turn, m, own.observation);
  if (own.observation.registry !== null && mayWitnessesHave(k, m))
    writeToWitnesses(k, turn, own.observation.registry);
  if (decideHandover(k, turn, m, own.observation)) return;
  decideSenders(k, turn, m);
  if (isStuck(k, turn, m)) return giveWay(k, turn, m, own.observation);
  m.holdProven = false;
  if (awaitsFencingBeforeChange(k, turn, m)) return;
  decideSync(k, turn, m, own.observation);
  decideMembership(k, turn, m);
}

/**
 * After a long freeze, a worker may learn that its session has ended before it looks at the clock. The lapse is
 * the cause of what follows, so it is reported here too. Without sync, decideDown reports it with the fence.
 */
function loseOwnSession(k: Keeper, turn: Turn, m: Master): void {
  if (
    m.lapsedAt === null &&
    m.leaseUntil <= k.now &&
    !hasLease(k) &&
    !mustFence(k) &&
    !isAlone(k) &&
    !isLeftAlone(k)
  )
    noteLapse(k, turn, 'the session on the local server has ended too');
  enterDown(k, turn, true);
}

/** Follows the lease, and decides what a gap in it leads to. */
function decideLease(k: Keeper, turn: Turn, m: Master): void {
  const until = leaseUntil(k);
  if ((until <= k.now || m.lapsedAt !== null) && isSpared(k)) decideSpared(k, turn, m);
  else if (m.usesPermit && !isLeftAlone(k)) return endSparing(k, turn, m);
  else if (until <= k.now && !continueInPause(k, turn, m)) return lapse(k, turn, m);
  else if (until > k.now) {
    // A gap in a pause is followed by a claim, which finds out whether a newer epoch exists.
    if (m.lapsedAt !== null) return startElection(k, turn, 'claim', k.now, k.now);
  }
  if (m.lapsedAt !== null) return;
  m.leaseUntil = until;
  wake(k, turn, until);
}

/** The postmaster must make progress, and the open session must answer. */
function isFrozen(k: Keeper, turn: Turn, m: Master): boolean {
  const hangs = due(k, turn, m.ownAliveAt + failoverTimeMs(k.settings));
  const isSilent = due(k, turn, ownLink(k).lastAlive + silenceTimeoutMs(k));
  if (hangs || isSilent) wake(k, turn, k.now + sampleEveryMs(k));
  return (hangs && !excusesServer(k, m.ownAliveAt)) || (isSilent && !excusesSilence(k));
}

/**
 * Gives up the votes and stands the guard down, but only when commits are certain to wait. The cluster state
 * that switched sync on may not be on a majority, and the visible synchronous_standby_names proves nothing
 * (P12).
 */
function giveWay(k: Keeper, turn: Turn, m: Master, { names }: Observation): void {
  if (m.holdProven || (k.registry?.syncNeeded ?? 0) > 0) return releaseVotesForRejoins(k, turn);
  const isShown = names === holdNames;
  send(k, turn, ownLink(k), isShown ? { kind: 'prove-hold' } : { kind: 'set-names', names: holdNames });
}

/**
 * A master can lose and regain its votes one by one without seeing a gap in its lease. Another node may have
 * had a majority meanwhile, and been promoted. Only an epoch above that ballot is certain to be newer than
 * the cluster state that node may have written.
 */
function noteOutvoted(k: Keeper, turn: Turn, m: Master, { voter, observation }: Link): void {
  note(k, turn, 'outvoted', { voter, ballot: observation?.ballot ?? 0 });
  reclaimOrRetire(k, turn, m);
}

/**
 * True if another node is master of a newer epoch, which wins. It was elected while this worker still trusted
 * its votes or, in a cluster of two nodes, could not see it.
 */
function isOverruled(k: Keeper, observation: Observation | null): boolean {
  const { registry } = k;
  if (registry === null || !observation?.registry || registry.master === k.settings.name) return false;
  return registry.epoch > observation.registry.epoch;
}

/**
 * The votes to ask for: of voters, then of nodes waiting to become voters, whose votes must be held before
 * they are added. Nodes that are leaving for a rejoin are skipped.
 */
function unheld(k: Keeper, turn: Turn, m: Master): readonly Voter[] {
  const found: Voter[] = [];
  for (const voter of allServers(k.registry).values()) {
    if (linkOf(k, voter.name)?.vote === null && !mayLeaveNow(k, turn, m, voter)) found.push(voter);
  }
  return found;
}

/**
 * How long a node may fail to stream before its vote is left to its own worker, which may have to copy it.
 */
const strayMs = 10_000;

/** The vote of such a node is left free for leaveFirstMs at first, then for leaveMs in every leaveEveryMs. */
const leaveFirstMs = 5000;
const leaveMs = 600;
const leaveEveryMs = 15_000;

/**
 * True while the node's vote is left free for its worker, which asks four times a second. If the worker does
 * not take it (it is gone, or streaming is refused), the master takes the vote back. Otherwise the master
 * would lose its majority when the next node restarts.
 */
function mayLeaveNow(k: Keeper, turn: Turn, m: Master, voter: Voter): boolean {
  if (!leaves(k, m, voter)) return false;
  const since = m.leavingSince.get(voter.name) ?? k.now;
  m.leavingSince.set(voter.name, since);
  if (!due(k, turn, since + leaveFirstMs)) return true;
  const round = since + Math.floor((k.now - since) / leaveEveryMs) * leaveEveryMs;
  wake(k, turn, round + leaveEveryMs);
  return !due(k, turn, round + leaveMs);
}

/** True if the node waits to be rewound or copied, and the master has a majority without its vote. */
function leaves(k: Keeper, m: Master, voter: Voter): boolean {
  if (voter.kind !== 'node' || voter.name === k.settings.name) return false;
  const observation = linkOf(k, voter.name)?.observation;
  if (!observation?.inRecovery || isInMaintenance(k.registry, voter.name)) return false;
  // A standby first replays the WAL that it has, however long that takes. If that WAL ends within a record,
  // only its own worker sees it as settled, so a wait for more WAL counts too.
  if (
    !observation.fenced &&
    !isSettled(observation) &&
    !observation.waitsForWal &&
    !mayNeverSettle(observation)
  )
    return false;
  if (!observation.fenced && k.now - (m.streamingAt.get(voter.name) ?? m.since) < strayMs) return false;
  const ours = ownLink(k).observation;
  const self = voterNamed(k, k.settings.name);
  if (ours === null || self === undefined || isOutvoted(k, observation)) return false;
  if (observation.fenced) return !streamsFrom(observation, self) && canSpare(k, voter);
  // A standby that points elsewhere must first be re-pointed here, by the holder of its vote.
  return (isPointedAt(observation, self) || isOtherHistory(observation, ours)) && canSpare(k, voter);
}

function lapse(k: Keeper, turn: Turn, m: Master): void {
  if (isLeftAlone(k)) return claimUnderHold(k, turn, k.now);
  const syncInEffect = (k.registry?.syncNeeded ?? 0) > 0;
  noteLapse(k, turn, syncInEffect ? 'holding commits and asking for the votes again' : 'fencing this server');
  reclaimOrRetire(k, turn, m);
}

function reclaimOrRetire(k: Keeper, turn: Turn, m: Master): void {
  // Votes that were lost because their servers restarted are granted again when those have been up for
  // lease_ttl.
  if ((k.registry?.syncNeeded ?? 0) > 0) return enterReclaim(k, turn, Math.max(k.now, m.leaseUntil));
  // Keep the remaining votes until the server is dead. They could elect another master while it still runs.
  retire(k, turn);
}

export function ingestMaster(
  k: Keeper,
  turn: Turn,
  m: Master,
  event: KeeperEvent,
  arrived: Arrived | null,
): void {
  if (event.kind === 'own-probe' && event.alive) m.ownAliveAt = k.now;
  ingestUsability(k, m, event, arrived);
  if (event.kind === 'hook-done' && event.hook === 'after') m.commandRuns = false;
  ingestHandover(k, turn, m, event, arrived);
  if (arrived === null) return;
  if (arrived.answer.kind === 'proven') m.holdProven = arrived.answer.proven;
  ingestSenders(k, turn, m, arrived);
  const { observation } = ownLink(k);
  if (arrived.voter === k.settings.name && arrived.answer.kind === 'observed' && observation !== null) {
    noteStreaming(k, m, observation);
    trackLagging(k, turn, m, observation);
  }
  ingestSync(k, turn, m, arrived);
  ingestMembership(m, arrived);
}

/**
 * A standby counts as streaming while it has flushed everything or its flush position moves.
 * pg_stat_replication alone proves nothing: it lists a host that vanished, or whose disk hangs, until
 * wal_sender_timeout.
 */
function noteStreaming(k: Keeper, m: Master, observation: Observation): void {
  for (const { name, flushLsn } of observation.replication.filter(isOnThisHistory)) {
    if (flushLsn === null) continue;
    const moves = flushLsn >= observation.received || m.flushedTo.get(name) !== flushLsn;
    m.flushedTo.set(name, flushLsn);
    if (moves || linkOf(k, name) === undefined) {
      m.streamingAt.set(name, k.now);
      m.leavingSince.delete(name);
    }
  }
}

/** The state name of a master. connected: a standby streams. async: sync is degraded, and commits go on. */
export function masterState(k: Keeper, m: Master): string {
  if (m.usesPermit) return 'master:ready';
  const { registry } = k;
  // Under the commit hold, commits wait even when sync is degraded.
  if (
    registry !== null &&
    isDegraded(registry) &&
    registry.voters.length > 1 &&
    ownLink(k).observation?.names !== holdNames
  )
    return 'master:async';
  for (const row of ownLink(k).observation?.replication ?? []) {
    if (row.state !== 'streaming' || linkOf(k, row.name) === undefined) continue;
    if (votersOf(k).some((voter) => voter.name === row.name)) return 'master:connected';
  }
  return 'master:ready';
}
