/**
 * The phases `epoch`, `establish` and `names`. The new master writes the cluster state with its R and k, and
 * waits until a majority and k members have flushed it. Only then does it set the real
 * synchronous_standby_names. While sync is desired, it acknowledges nothing before that.
 */

import { streamsFrom } from '../detection/suspicion.js';
import type { Lsn } from '../formats/lsn.js';
import { needsRewindOrCopy } from '../history/ranking.js';
import { canSpare, heldVoters, releaseVoteForRejoin, tryVotes } from '../lease/lease.js';
import { outvotedBy } from '../lease/outvoted.js';
import { clusterStateInForce, writeToWitnesses } from '../lease/witness.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { isStarved } from '../links/starvation.js';
import { due, note, send, type Turn } from '../links/turn.js';
import type { Command, SyncState } from '../model/effects.js';
import type { Election } from '../model/election-state.js';
import type { DesiredSync } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { compareRegistry, failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { mayHaveMissedBranch, watchArchiveReaders } from '../replication/archive-readers.js';
import { awaitStreamingStandby } from '../replication/awaited-standby.js';
import { isConfirmed } from '../replication/confirmation.js';
import { isOnEarlierTimeline } from '../replication/earlier-timeline.js';
import {
  awaitFlush,
  canEstablish,
  flushedBy,
  isEstablished,
  needsRejoinFirst,
  unableTimeoutMs,
} from '../replication/established.js';
import {
  autoList,
  isAutoByDefault,
  namesFor,
  namesNobody,
  noDesiredSync,
  resolveDesiredSync,
  syncStateOf,
} from '../replication/sync-plan.js';
import { enterPhase, isUnderHold, waitUnderHold } from './election-round.js';
import { bypassHeldSlots } from './held-slots.js';
import { enterMaster } from './new-master.js';
import { stopLostBranches } from './stopping.js';
import { awaitsTransactionIds } from './transaction-ids.js';

/** How long a promotion waits for its synchronous standbys before the epoch starts degraded. */
const newSetTimeoutMs = 2000;
/**
 * How long commits wait for a member that reads a WAL archive, when enough others show the promotion. That
 * member joins R later, when it shows the promotion too.
 */
const unprovenTimeoutMs = 200;
const holdPollMs = 1000;
/** How long the votes stay free. A node that has to be rewound tries for its local vote every 250 ms. */
const leaveMs = 600;

/**
 * True if sync is desired and this server acknowledges nothing alone, so that it may wait without votes. The
 * commit hold or the synchronous_standby_names in force ensures that. If the configuration files have an
 * error, the previous value stays in force.
 */
export function mayWait(k: Keeper, e: Election): boolean {
  const { registry } = k;
  if (registry === null || registry.syncWished === 0 || registry.master !== k.settings.name) return false;
  if (registry.syncNeeded > 0) return true;
  // A standby had the commit hold all along. On a master it may show before it is in force (P12).
  return ownLink(k).observation?.names === holdNames && (e.cause === 'failover' || e.holdProven);
}

/** Frees the votes for a while, so that nodes that must be copied can take their own and begin. */
export function releaseVotesForRejoins(k: Keeper, turn: Turn): void {
  keepWaiting(k, turn, 'less than a majority of the voters can replicate from this server', leaveMs);
}

export function keepWaiting(k: Keeper, turn: Turn, why: string, pauseMs = 0): void {
  note(k, turn, 'election-aborted', { why: `${why}; commits wait until a majority follows` });
  waitUnderHold(k, turn, pauseMs);
}

/** The desired configuration: from this node's files, or else the last master's, from the cluster state. */
export function desiredSyncFor(
  k: Keeper,
  registry: Registry,
  file: string | null,
  formerMaster: string | null,
): DesiredSync {
  const former = formerMaster === k.settings.name ? null : formerMaster;
  // The k of auto_sync depends on the master's zone.
  const isDefault = k.settings.autoSync === undefined && isAutoByDefault(registry);
  const inherited = isDefault ? autoList(registry, k.settings.name) : registry.syncWish;
  const text = file === null || file === '' ? inherited : file;
  const desiredSync = resolveDesiredSync(text, k.settings.name, former, registry.nodes);
  if (desiredSync.kind !== 'refused' && !namesNobody(desiredSync)) return desiredSync;
  const kept = resolveDesiredSync(registry.syncWish, k.settings.name, former, registry.nodes);
  if (kept.kind !== 'refused' && (desiredSync.kind === 'refused' || kept.members.length > 0)) return kept;
  return desiredSync.kind === 'refused' ? noDesiredSync : desiredSync;
}

/** How long to wait for standbys. A claim keeps its R, so an absent member gets T, as under any master. */
function maxWaitMs(k: Keeper, e: Election): number {
  return stretched(k, e.cause === 'claim' ? failoverTimeMs(k.settings) : newSetTimeoutMs);
}

/**
 * R and k of the new epoch. A claim keeps those in force. A promotion takes the desired standbys that are
 * re-pointed to it.
 */
function syncOfNewEpoch(k: Keeper, e: Election, registry: Registry): SyncState {
  if (e.cause === 'claim') return withoutStrays(k, e, syncStateOf(registry));
  const desiredSync = desiredSyncFor(k, registry, e.file, e.oldMaster);
  // The setting names only standbys that are not nodes, which cannot be polled (foreign-names.ts).
  if (registry.syncWished === 0 && namesNobody(desiredSync)) return syncStateOf(registry);
  const members = desiredSync.members.filter((name) => e.frozen.has(name));
  return {
    desiredSync: desiredSync.text,
    members,
    needed: Math.min(desiredSync.needed, members.length),
    wished: desiredSync.needed,
  };
}

/**
 * Leaves out the members that are on an earlier timeline and were not seen to follow in the `freeze` phase.
 * They must not be in synchronous_standby_names (earlier-timeline.ts).
 */
function withoutStrays(k: Keeper, e: Election, row: SyncState): SyncState {
  // When degraded, R lists the nodes that may have acknowledged commits, and no commit waits for them.
  if (row.needed === 0) return row;
  const members = row.members.filter((name) => {
    // A host that was never polled may come back with any WAL, so require a flush. Its status is no evidence:
    // a lost standby shows as streaming until wal_sender_timeout.
    if (!linkOf(k, name)?.observation) return hasFlushedHeld(k, e, name);
    return !isOnEarlierTimeline(k, name) || e.frozen.has(name);
  });
  if (members.length === 0) return { ...row, needed: 0 };
  return { ...row, members, needed: Math.min(row.needed, members.length) };
}

/**
 * A worker that has just started sees the members one after the other. Waits for the unseen ones if too few
 * would be left without them.
 */
function awaitUnseen(k: Keeper, turn: Turn, e: Election, row: SyncState): boolean {
  const unseen = row.members
    .flatMap((name) => linkOf(k, name) ?? [])
    .filter(({ observation }) => observation === null);
  if (unseen.length === 0 || withoutStrays(k, e, row).needed >= row.needed) return false;
  for (const link of unseen) observe(k, turn, link, 0);
  if (isHoldProven(k, turn, e) && heldLsn(k, turn, e) !== null) observe(k, turn, ownLink(k), 5);
  return !due(k, turn, e.phaseAt + maxWaitMs(k, e));
}

/**
 * Proving the commit hold wrote WAL. A standby that has flushed it follows this server now, even if it
 * accepts no session from this worker.
 */
function hasFlushedHeld(k: Keeper, e: Election, name: string): boolean {
  const lsn = e.heldFrom?.lsn ?? null;
  return lsn !== null && flushedBy(k, lsn).has(name);
}

/** The end of the WAL when the commit hold was known to be in force. No later commit was acknowledged. */
function heldLsn(k: Keeper, turn: Turn, e: Election): Lsn | null {
  const local = ownLink(k);
  e.heldFrom ??= { since: k.now, lsn: null };
  const known = e.heldFrom;
  if (known.lsn === null && seenSince(local, known.since)) known.lsn = local.observation?.received ?? null;
  if (known.lsn === null) observe(k, turn, local, 0);
  return known.lsn;
}

/**
 * A member may leave R only when the commit hold is proven and the remaining members have all WAL. Without
 * the proof, a walsender with the previous synchronous_standby_names could still release commits for that
 * member.
 */
function mayLeaveOut(k: Keeper, turn: Turn, e: Election, sync: SyncState): boolean {
  const own = ownLink(k);
  const lsn = isHoldProven(k, turn, e) ? heldLsn(k, turn, e) : null;
  if (lsn === null) return false;
  if (keepsPromise(k, sync, lsn)) return true;
  observe(k, turn, own, 5);
  return false;
}

/**
 * True if sync is desired according to the newest cluster state, a lagging one, or this server's files.
 * Whether the files name a node is also checked against the cluster state in force. The new epoch is based on
 * that one, and the newest may not be on a majority.
 */
export function willSync(k: Keeper, e: Election): boolean {
  const { registry } = k;
  if (registry === null) return false;
  const basis = basisOf(k, e, ownLink(k).observation?.registry ?? registry);
  const isDesired = [registry, basis].some((row) => syncOfNewEpoch(k, e, row).wished > 0);
  return registry.syncWished > 0 || isDesired || lagsWithSync(k, e);
}

/**
 * True if a counted voter may still have sync on. The cluster state that switched it off may not be on a
 * majority, and a candidate that goes by the previous one waits for no rival (rivals.ts).
 */
function lagsWithSync(k: Keeper, e: Election): boolean {
  const counted = [...heldVoters(k).map(({ name }) => name), ...e.balloted];
  const rows = counted.flatMap((name) => linkOf(k, name)?.observation?.registry ?? []);
  const ours = ownLink(k).observation?.registry ?? null;
  // Between an older cluster state and the local one there may be one in which sync is desired.
  return rows.some((row) => row.syncWished > 0 || (ours !== null && compareRegistry(row, ours) < 0));
}

/**
 * The cluster state on which the new epoch is based. It is never older than the one by which the election was
 * judged: a vote that came later keeps the lease alive, but that voter's WAL was never compared.
 */
function basisOf(k: Keeper, { judgedBy }: Election, ours: Registry): Registry {
  return clusterStateInForce(k, judgedBy !== null && compareRegistry(judgedBy, ours) > 0 ? judgedBy : ours);
}

export function stepEpoch(k: Keeper, turn: Turn, e: Election): void {
  const ours = ownLink(k).observation?.registry ?? null;
  if (ours === null || e.sent.has('epoch') || awaitsTransactionIds(k, turn, e)) return;
  const basis = k.forced?.forced ?? basisOf(k, e, ours);
  if (e.cause === 'claim' && e.sync === null && awaitUnseen(k, turn, e, syncStateOf(basis))) return;
  e.sync ??= syncOfNewEpoch(k, e, basis);
  const isLess = e.sync.members.length < basis.syncMembers.length;
  if (e.cause === 'claim' && isLess && !mayLeaveOut(k, turn, e, e.sync)) {
    if (!due(k, turn, e.phaseAt + maxWaitMs(k, e) + newSetTimeoutMs)) return;
    // If the commit hold does not even show (an error in the files), no other value would take effect.
    e.sync =
      ownLink(k).observation?.names === holdNames ? { ...syncStateOf(basis), needed: 0 } : syncStateOf(basis);
  }
  const command: Command = {
    kind: 'write-epoch',
    epoch: e.epoch,
    sync: e.sync,
    promoted: e.cause === 'failover',
    basis,
  };
  if (send(k, turn, ownLink(k), command)) e.sent.add('epoch');
}

/**
 * Waits until the new cluster state is on a majority and on k members of the new R. Only then is its promise
 * true.
 */
export function stepEstablish(k: Keeper, turn: Turn, e: Election): void {
  const clusterState = k.registry;
  if (e.writtenLsn === null || e.sync === null || clusterState === null) return;
  // Free the vote of a node that must be copied as soon as other votes can replace it.
  tryVotes(
    k,
    turn,
    votersOf(k).filter((voter) => !isFencedNode(k, voter)),
    250,
  );
  stopLostBranches(k, turn, e);
  releaseVoteForRejoin(k, turn, (voter) => isFencedNode(k, voter));
  watchArchiveReaders(k, turn, 3 + Math.min(250, (k.now - e.phaseAt) / 10));
  const isKept = keepsPromise(k, e.sync, e.writtenLsn);
  // A witness has no WAL, so it gets the cluster state only when k members have all WAL up to it.
  if (isKept) writeToWitnesses(k, turn, clusterState);
  const isFlushed = isEstablished(k, e.writtenLsn, e.phaseAt, clusterState) && isKept;
  if (isFlushed && isConfirmed(k, turn, e)) {
    note(k, turn, 'epoch-established', { epoch: e.epoch, tookMs: Math.round(k.now - e.phaseAt) });
    enterPhase(k, e, 'names');
    return stepNames(k, turn, e);
  }
  if (!isFlushed) bypassHeldSlots(k, turn, e);
  const isUnable = !canEstablish(k) || outvotedBy(k) !== undefined;
  if (
    isUnable &&
    (needsRejoinFirst(k, e.frozen) || due(k, turn, e.phaseAt + stretched(k, unableTimeoutMs(k))))
  ) {
    if (!mayWait(k, e) && !isHoldProven(k, turn, e)) return;
    return releaseVotesForRejoins(k, turn);
  }
  if (!isKept && leaveOutUnproven(k, turn, e, e.sync, e.writtenLsn)) return;
  const late = !isKept && due(k, turn, membersAwaitedUntil(k, e, e.sync, e.writtenLsn));
  if (late && degrade(k, turn, e, e.sync)) return;
  // This comes last, because a poll that waits for the flush keeps the session busy.
  observe(k, turn, ownLink(k), isFlushed ? 100 : 3, awaitFlush(k, e.writtenLsn, e.sync));
}

/** The time for which a missing member was silent before this phase counts towards the wait for it. */
function membersAwaitedUntil(k: Keeper, e: Election, { members }: SyncState, lsn: Lsn): number {
  const flushed = flushedBy(k, lsn);
  const missing = members.filter((name) => !flushed.has(name));
  const lastAlive = missing.map((name) => linkOf(k, name)?.lastAlive ?? k.now);
  const since = missing.length === 0 ? e.phaseAt : Math.min(e.phaseAt, Math.max(k.startedAt, ...lastAlive));
  return Math.max(since + maxWaitMs(k, e), e.phaseAt + Math.min(newSetTimeoutMs, maxWaitMs(k, e)));
}

/** True if k members have flushed `lsn`, and every member's confirmations can be trusted. */
function keepsPromise(k: Keeper, { members, needed }: SyncState, lsn: Lsn): boolean {
  if (needed > 0 && members.some((name) => mayHaveMissedBranch(k, name))) return false;
  const flushed = flushedBy(k, lsn);
  return members.filter((name) => flushed.has(name)).length >= needed;
}

/**
 * Begins the epoch with k = 0. That cluster state must itself be on a majority before
 * synchronous_standby_names follows it.
 */
function degrade(k: Keeper, turn: Turn, e: Election, present: SyncState): boolean {
  return rewrite(k, turn, e, { ...present, needed: 0 });
}

/**
 * Takes members that are slow to show the promotion out of R, if the rest is enough. A claim does not do
 * this, because its commit hold is not proven.
 */
function leaveOutUnproven(k: Keeper, turn: Turn, e: Election, present: SyncState, lsn: Lsn): boolean {
  const sync = { ...present, members: present.members.filter((member) => !mayHaveMissedBranch(k, member)) };
  if (e.cause === 'claim' || !keepsPromise(k, sync, lsn)) return false;
  return due(k, turn, e.phaseAt + unprovenTimeoutMs) && rewrite(k, turn, e, sync);
}

function rewrite(k: Keeper, turn: Turn, e: Election, sync: SyncState): boolean {
  if (!send(k, turn, ownLink(k), { kind: 'write-sync', sync, canWait: false })) return false;
  e.sync = sync;
  e.writtenLsn = null;
  return true;
}

/**
 * Sets and proves the commit hold. With sync off the server acknowledges commits until then, and it must have
 * stopped doing so before the votes are freed.
 */
function isHoldProven(k: Keeper, turn: Turn, e: Election): boolean {
  if (e.holdProven) return true;
  // An ALTER SYSTEM RESET may have removed the hold since the last poll, and no proof would then succeed.
  observe(k, turn, ownLink(k), holdPollMs);
  send(
    k,
    turn,
    ownLink(k),
    isUnderHold(k, e) ? { kind: 'prove-hold' } : { kind: 'set-names', names: holdNames },
  );
  return false;
}

function isFencedNode(k: Keeper, voter: Voter): boolean {
  const observation = linkOf(k, voter.name)?.observation;
  const self = voterNamed(k, k.settings.name);
  const ours = ownLink(k).observation;
  if (voter.name === k.settings.name || !observation || ours === null || self === undefined) return false;
  if (!needsRewindOrCopy(observation, ours)) return false;
  return !streamsFrom(observation, self) && canSpare(k, voter);
}

/** A permit needs a poll of each standby that began after the local server listed its WAL sender. */
function pollForFirstPermit(k: Keeper, turn: Turn, e: Election): void {
  for (const link of [...e.frozen].flatMap((name) => linkOf(k, name) ?? []))
    if (!seenSince(link, k.own.observationDoneAt)) observe(k, turn, link, 0);
}

export function stepNames(k: Keeper, turn: Turn, e: Election): void {
  const { registry } = k;
  if (isStarved(k)) pollForFirstPermit(k, turn, e);
  if (registry === null || e.sync === null || e.sent.has('names')) return;
  // With sync off, the value in the operator's files applies. It may be a desired configuration that the
  // cluster state does not record yet.
  const { method, members } = desiredSyncFor(k, registry, e.file, e.oldMaster);
  const streaming = members.find((name) => e.writtenLsn !== null && flushedBy(k, e.writtenLsn).has(name));
  if (e.sync.needed === 0 && streaming !== undefined) awaitStreamingStandby(k, streaming);
  const names = e.sync.wished === 0 ? null : namesFor(e.sync, method, k);
  // A claim that needed no commit hold has not changed the setting. The master will read any value that the
  // operator has set meanwhile.
  if (names === null && e.cause === 'claim' && ownLink(k).observation?.names !== holdNames)
    return enterMaster(k, turn, e);
  if (send(k, turn, ownLink(k), { kind: 'set-names', names })) e.sent.add('names');
}
