/**
 * The first act of an epoch: its row with R and k, on a majority and on k members, only then the real names. Until then
 * nothing is acknowledged while sync is wished.
 */

import { streamsFrom } from '../detection/suspicion.js';
import type { Lsn } from '../formats/lsn.js';
import { mustBeRemade } from '../history/ranking.js';
import { canSpare, heldVoters, letLeave, tryVotes } from '../lease/lease.js';
import { outvotedBy } from '../lease/outvoted.js';
import { rowInForce, tellWitnesses } from '../lease/witness.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { due, note, send, type Turn } from '../links/turn.js';
import type { Command, SyncRow } from '../model/effects.js';
import type { Election } from '../model/election-state.js';
import type { Wish } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { compareRegistry, failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { mayHaveMissedBranch, watchArchiveReaders } from '../replication/archive-readers.js';
import { isConfirmed } from '../replication/confirmation.js';
import { isOnEarlierTimeline } from '../replication/earlier-timeline.js';
import {
  awaitFlush,
  canEstablish,
  flushedBy,
  isEstablished,
  unableBoundMs,
} from '../replication/established.js';
import { namesFor, namesNobody, noWish, resolveWish, syncRowOf } from '../replication/sync-plan.js';
import { enterPhase, isUnderHold, waitUnderHold } from './election-round.js';
import { won } from './new-master.js';
import { stopLostBranches } from './stopping.js';

/** How long the wished standbys of a promotion may take before its epoch starts degraded. */
const newSetBoundMs = 2000;
/** How long commits wait for a member that reads an archive, where others have shown the promotion. It joins R when it has, too. */
const unprovenBoundMs = 200;
/** Then the votes are free for so long: a node that has to be rewound tries for its own every 250 ms. */
const leaveMs = 600;

/** Sync wished: nothing is acknowledged without others, by the hold or by the names that are in force (of files with a mistake, the ones before). */
export function mayWait(k: Keeper, e: Election): boolean {
  const { registry } = k;
  if (registry === null || registry.syncWished === 0 || registry.master !== k.settings.name) return false;
  if (registry.syncNeeded > 0) return true;
  // A standby has rested under hold. On a master one that shows may not be in force yet (P12).
  return ownLink(k).obs?.names === holdNames && (e.cause === 'failover' || e.holdProven);
}

/** Those that can follow only when they are copied get their votes, and time to leave with them. */
export function letOthersLeave(k: Keeper, turn: Turn): void {
  keepWaiting(k, turn, 'less than a majority can follow this server', leaveMs);
}

export function keepWaiting(k: Keeper, turn: Turn, why: string, pauseMs = 0): void {
  note(k, turn, 'election-aborted', { why: `${why}; commits wait until a majority follows` });
  waitUnderHold(k, turn, pauseMs);
}

/** The wish on this node: its own files first, else what the registry remembers of the last master's. */
export function wishFor(
  k: Keeper,
  registry: Registry,
  file: string | null,
  formerMaster: string | null,
): Wish {
  const former = formerMaster === k.settings.name ? null : formerMaster;
  const text = file === null || file === '' ? registry.syncWish : file;
  const wish = resolveWish(text, k.settings.name, former, registry.nodes);
  if (wish.kind !== 'refused' && !namesNobody(wish)) return wish;
  const kept = resolveWish(registry.syncWish, k.settings.name, former, registry.nodes);
  if (kept.kind !== 'refused' && (wish.kind === 'refused' || kept.members.length > 0)) return kept;
  return wish.kind === 'refused' ? noWish : wish;
}

/** A claim inherits its standbys: who is away is given T, as on any master. */
function patienceMs(k: Keeper, e: Election): number {
  return e.cause === 'claim' ? failoverTimeMs(k.settings) : newSetBoundMs;
}

/** R and k of the new epoch: a claim keeps what is in force; a promotion takes the wished nodes frozen behind it. */
function syncOfNewEpoch(k: Keeper, e: Election, registry: Registry): SyncRow {
  if (e.cause === 'claim') return withoutStrays(k, e, syncRowOf(registry));
  const wish = wishFor(k, registry, e.file, e.oldMaster);
  // Whoever has those is no node, and nobody to be asked (foreign-names.ts).
  if (registry.syncWished === 0 && namesNobody(wish)) return syncRowOf(registry);
  const members = wish.members.filter((name) => e.frozen.has(name));
  return { wish: wish.text, members, needed: Math.min(wish.needed, members.length), wished: wish.needed };
}

/** Who is on a timeline before, and was not seen to follow in the freeze, may not be among the names (earlier-timeline.ts). */
function withoutStrays(k: Keeper, e: Election, row: SyncRow): SyncRow {
  // Degraded: R names who may hold acknowledged commits, and no commit waits for them.
  if (row.needed === 0) return row;
  const members = row.members.filter((name) => {
    // With what a host comes back that was never seen nobody knows; the connection to a lost one shows as streaming until wal_sender_timeout.
    if (!linkOf(k, name)?.obs) return hasFlushedHeld(k, e, name);
    return !isOnEarlierTimeline(k, name) || e.frozen.has(name);
  });
  if (members.length === 0) return { ...row, needed: 0 };
  return { ...row, members, needed: Math.min(row.needed, members.length) };
}

/** A worker that has just started sees the members one after the other. Too few without those: they are waited for. */
function awaitUnseen(k: Keeper, turn: Turn, e: Election, row: SyncRow): boolean {
  const unseen = row.members.flatMap((name) => linkOf(k, name) ?? []).filter(({ obs }) => obs === null);
  if (unseen.length === 0 || withoutStrays(k, e, row).needed >= row.needed) return false;
  for (const link of unseen) observe(k, turn, link, 0);
  if (isHoldProven(k, turn, e) && heldLsn(k, turn, e) !== null) observe(k, turn, ownLink(k), 5);
  return !due(k, turn, e.phaseAt + patienceMs(k, e));
}

/** The proof of the hold has written WAL: who has flushed that follows now, though it may take no session of this worker. */
function hasFlushedHeld(k: Keeper, e: Election, name: string): boolean {
  const lsn = heldFrom.get(e)?.lsn ?? null;
  return lsn !== null && flushedBy(k, lsn).has(name);
}

/** What was there when the hold was known to be in force: later commits were not acknowledged. */
const heldFrom = new WeakMap<Election, { readonly since: number; lsn: Lsn | null }>();

function heldLsn(k: Keeper, turn: Turn, e: Election): Lsn | null {
  const own = ownLink(k);
  const known = heldFrom.get(e) ?? { since: k.now, lsn: null };
  heldFrom.set(e, known);
  if (known.lsn === null && seenSince(own, known.since)) known.lsn = own.obs?.received ?? null;
  if (known.lsn === null) observe(k, turn, own, 0);
  return known.lsn;
}

/**
 * As for every member that leaves R: commits wait for certain, or a walsender with the names of before would let them go by that one, and the
 * rest has all there is.
 */
function mayLeaveOut(k: Keeper, turn: Turn, e: Election, sync: SyncRow): boolean {
  const own = ownLink(k);
  const lsn = isHoldProven(k, turn, e) ? heldLsn(k, turn, e) : null;
  if (lsn === null) return false;
  if (keepsPromise(k, sync, lsn)) return true;
  observe(k, turn, own, 5);
  return false;
}

/**
 * Sync is wished by the newest row, by a row that lags, or by the files of this server. Whether these name a node is asked of the row in force, too: the
 * new epoch's row goes by that one, and the newest may be on no majority.
 */
export function willSync(k: Keeper, e: Election): boolean {
  const { registry } = k;
  if (registry === null) return false;
  const basis = basisOf(k, e, ownLink(k).obs?.registry ?? registry);
  const isWished = [registry, basis].some((row) => syncOfNewEpoch(k, e, row).wished > 0);
  return registry.syncWished > 0 || isWished || lagsWithSync(k, e);
}

/** The row that ended sync may be on no majority. Who is elected next by the one before waits for no rival (rivals.ts). */
function lagsWithSync(k: Keeper, e: Election): boolean {
  const counted = [...heldVoters(k).map(({ name }) => name), ...e.balloted];
  const rows = counted.flatMap((name) => linkOf(k, name)?.obs?.registry ?? []);
  const ours = ownLink(k).obs?.registry ?? null;
  // Between an older row and this one there may be one that wishes sync.
  return rows.some((row) => row.syncWished > 0 || (ours !== null && compareRegistry(row, ours) < 0));
}

/** Never older than the row that this election was judged by: a vote that came after that keeps the lease, and nobody has compared its log. */
function basisOf(k: Keeper, { judgedBy }: Election, ours: Registry): Registry {
  return rowInForce(k, judgedBy !== null && compareRegistry(judgedBy, ours) > 0 ? judgedBy : ours);
}

export function walkEpoch(k: Keeper, turn: Turn, e: Election): void {
  const ours = ownLink(k).obs?.registry ?? null;
  if (ours === null || e.sent.has('epoch')) return;
  const basis = k.forced?.forced ?? basisOf(k, e, ours);
  if (e.cause === 'claim' && e.sync === null && awaitUnseen(k, turn, e, syncRowOf(basis))) return;
  e.sync ??= syncOfNewEpoch(k, e, basis);
  const isLess = e.sync.members.length < basis.syncMembers.length;
  if (e.cause === 'claim' && isLess && !mayLeaveOut(k, turn, e, e.sync)) {
    if (!due(k, turn, e.phaseAt + patienceMs(k, e) + newSetBoundMs)) return;
    // Where the hold does not even show (a mistake in the files) no other names would take effect either.
    e.sync = ownLink(k).obs?.names === holdNames ? { ...syncRowOf(basis), needed: 0 } : syncRowOf(basis);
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

/** On a majority, and on k members of the new R: only then may the row say so. */
export function walkEstablish(k: Keeper, turn: Turn, e: Election): void {
  const row = k.registry;
  if (e.writtenLsn === null || e.sync === null || row === null) return;
  // Whoever must be copied before it can follow is let go as soon as others vote in its place.
  tryVotes(
    k,
    turn,
    votersOf(k).filter((voter) => !isFencedNode(k, voter)),
    250,
  );
  stopLostBranches(k, turn, e);
  letLeave(k, turn, (voter) => isFencedNode(k, voter));
  watchArchiveReaders(k, turn, 3 + Math.min(250, (k.now - e.phaseAt) / 10));
  const isKept = keepsPromise(k, e.sync, e.writtenLsn);
  // A witness has no WAL behind the row: it may have it only when the members that the row promises have all of it.
  if (isKept) tellWitnesses(k, turn, row);
  if (isEstablished(k, e.writtenLsn, e.phaseAt, row) && isKept && isConfirmed(k, turn, e)) {
    note(k, turn, 'epoch-established', { epoch: e.epoch, tookMs: Math.round(k.now - e.phaseAt) });
    enterPhase(k, e, 'names');
    return walkNames(k, turn, e);
  }
  const isUnable = !canEstablish(k) || outvotedBy(k) !== undefined;
  if (isUnable && due(k, turn, e.phaseAt + unableBoundMs)) {
    if (!mayWait(k, e) && !isHoldProven(k, turn, e)) return;
    return letOthersLeave(k, turn);
  }
  if (!isKept && leaveOutUnproven(k, turn, e, e.sync, e.writtenLsn)) return;
  const late = !isKept && due(k, turn, e.phaseAt + patienceMs(k, e));
  if (late && degrade(k, turn, e, e.sync)) return;
  // Last: a look that waits for the flush keeps the session busy.
  observe(k, turn, ownLink(k), 3, awaitFlush(k, e.writtenLsn, e.sync));
}

/** k members have flushed `lsn`, and commits may go by the word of every member. */
function keepsPromise(k: Keeper, { members, needed }: SyncRow, lsn: Lsn): boolean {
  if (needed > 0 && members.some((name) => mayHaveMissedBranch(k, name))) return false;
  const flushed = flushedBy(k, lsn);
  return members.filter((name) => flushed.has(name)).length >= needed;
}

/** The new epoch begins without synchronous standbys; that row must be on a majority itself before the setting follows it. */
function degrade(k: Keeper, turn: Turn, e: Election, present: SyncRow): boolean {
  return rewrite(k, turn, e, { ...present, needed: 0 });
}

/** Members that are slow to show the promotion leave R where the rest is enough. Not of a claim, whose hold is not proven. */
function leaveOutUnproven(k: Keeper, turn: Turn, e: Election, present: SyncRow, lsn: Lsn): boolean {
  const sync = { ...present, members: present.members.filter((member) => !mayHaveMissedBranch(k, member)) };
  if (e.cause === 'claim' || !keepsPromise(k, sync, lsn)) return false;
  return due(k, turn, e.phaseAt + unprovenBoundMs) && rewrite(k, turn, e, sync);
}

function rewrite(k: Keeper, turn: Turn, e: Election, sync: SyncRow): boolean {
  if (!send(k, turn, ownLink(k), { kind: 'write-sync', sync, canWait: false })) return false;
  e.sync = sync;
  e.writtenLsn = null;
  return true;
}

/** With sync off commits are acknowledged until then; they must not be any more when the votes are given back. */
function isHoldProven(k: Keeper, turn: Turn, e: Election): boolean {
  if (e.holdProven) return true;
  send(
    k,
    turn,
    ownLink(k),
    isUnderHold(k, e) ? { kind: 'prove-hold' } : { kind: 'set-names', names: holdNames },
  );
  return false;
}

function isFencedNode(k: Keeper, voter: Voter): boolean {
  const obs = linkOf(k, voter.name)?.obs;
  const self = voterNamed(k, k.settings.name);
  const ours = ownLink(k).obs;
  if (voter.name === k.settings.name || !obs || ours === null || self === undefined) return false;
  if (!mustBeRemade(obs, ours)) return false;
  return !streamsFrom(obs, self) && canSpare(k, voter);
}

export function walkNames(k: Keeper, turn: Turn, e: Election): void {
  const { registry } = k;
  if (registry === null || e.sync === null || e.sent.has('names')) return;
  // Off says the registry: what the user's own files say stands, it may be a wish that is not taken over yet.
  const { method } = wishFor(k, registry, e.file, e.oldMaster);
  const names = e.sync.wished === 0 ? null : namesFor(e.sync, method);
  // A claim that needed no hold has changed nothing there: what people have set meanwhile is read next.
  if (names === null && e.cause === 'claim' && ownLink(k).obs?.names !== holdNames) return won(k, turn, e);
  if (send(k, turn, ownLink(k), { kind: 'set-names', names })) e.sent.add('names');
}
