/**
 * The output of one step: effects, log records and the next wake-up. Also the helpers that every transition
 * needs: send a command, log a reason, draw a random pause. This file makes no decisions.
 */

import type { Command, Effect } from '../model/effects.js';
import type { ReasonCode, ReasonRecord, ReasonValue } from '../model/reasons.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, holdNames, leaseMarginMs, pollTimeoutMs } from '../model/types.js';
import { stretched } from './patience.js';
import { noticeCheckFor } from './renewal.js';

export interface Turn {
  readonly effects: Effect[];
  readonly reasons: ReasonRecord[];
  /** Monotonic time of the next wake-up; Infinity = none requested. */
  wakeAt: number;
  /** The step has only continued the heartbeats of a rest, and has decided nothing. */
  isHeartbeat?: true;
}

export function newTurn(): Turn {
  return { effects: [], reasons: [], wakeAt: Number.POSITIVE_INFINITY };
}

/** Asks to be woken at `at` at the latest. Past times mean "soon", never "now": a turn cannot spin. */
export function wake(k: Keeper, turn: Turn, at: number): void {
  turn.wakeAt = Math.min(turn.wakeAt, Math.max(at, k.now + 1));
}

/** True when `at` has come; else asks to be woken then. */
export function due(k: Keeper, turn: Turn, at: number): boolean {
  if (k.now >= at) return true;
  wake(k, turn, at);
  return false;
}

/**
 * The time from `since` to the next multiple of `everyMs`. Periodic work then shares its wake-ups, which cost more
 * CPU time than the work.
 */
export function alignedMs(since: number, everyMs: number): number {
  return everyMs > 0 && since > 0 ? everyMs - (since % everyMs) : everyMs;
}

export function note(
  k: Keeper,
  turn: Turn,
  code: ReasonCode,
  details: Readonly<Record<string, ReasonValue>> = {},
): void {
  const again = isLoggedAgain(k, code);
  const record: ReasonRecord = { code, at: k.now, epoch: k.registry?.epoch ?? 0, details, again };
  turn.reasons.push(record);
  k.disturbedAt = k.now;
  if (again) return;
  k.journal.push(record);
  // The journal waits for a master that takes writes; an outage of hours must not fill the memory.
  if (k.journal.length > 200) k.journal.shift();
}

/** Reasons that a standby gives in every round of an outage, several times a second. */
const recurring: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'master-suspected',
  'master-crashed',
  'master-seen-by-peer',
  'election-started',
  'election-first',
  'election-waits',
  'election-aborted',
  'election-blocked',
  'election-left-behind',
  'election-stale',
  'election-lagging',
  'no-majority',
  'no-tie-break',
  'votes-held',
  'votes-refused',
  'nodes-frozen',
  'peer-ahead',
  'newer-master',
  'slot-freed',
]);
const loggedInFull = 3;
const loggedEveryMs = 30_000;
const forgottenAfterMs = 60_000;

/** Whether this reason recurs in every round of an outage, so that its logging is throttled. */
export function isRecurring(code: ReasonCode): boolean {
  return recurring.has(code);
}

/** Logs the first rounds of an outage in full, and then one every 30 s. */
function isLoggedAgain(k: Keeper, code: ReasonCode): boolean {
  if (!isRecurring(code)) return false;
  const before = k.logged.get(code);
  const isNew = before === undefined || k.now - before.at > forgottenAfterMs;
  const logged = isNew
    ? { at: k.now, toldAt: k.now, count: 1 }
    : { ...before, at: k.now, count: before.count + 1 };
  const again = logged.count > loggedInFull && k.now - logged.toldAt < loggedEveryMs;
  k.logged.set(code, again ? logged : { ...logged, toldAt: k.now });
  return again;
}

export function isIdle(link: Link): boolean {
  return link.session === 'open' && link.busy === null;
}

/** Deadline of a command that changes something: ALTER SYSTEM and commits wait for disks. */
export const changeTimeoutMs = 3000;
const slowCommands: ReadonlySet<Command['kind']> = new Set<Command['kind']>([
  'follow',
  'reset-retry',
  'clear-fence',
  'set-names',
  'end-sessions',
  'resume-replay',
  'promote',
  'prove-hold',
  'write-epoch',
  'write-sync',
  'write-voters',
  'write-flags',
  'write-witness',
  'write-request',
  'end-pause',
  'read-desired-sync',
  'report',
]);

/**
 * After this time the server counts as silent. Most commands then end their session, and a new one costs a busy
 * server more than the late answer would. So only a poll of the master, by which its failure is detected, has a short deadline.
 */
function minTimeoutMs({ settings, registry, own, role }: Keeper, link: Link, { kind }: Command): number {
  const pollMs = pollTimeoutMs(settings);
  // Nothing depends on a session of a standby's worker, unless it leads to the master.
  if (role.kind === 'standby' && link !== own && link.voter !== registry?.master)
    return Math.min(changeTimeoutMs, Math.max(pollMs, failoverTimeMs(settings)));
  const longMs = Math.max(settings.leaseTtlMs / 2, pollMs);
  if (link === own && !slowCommands.has(kind)) return longMs;
  const detects = link.voter === registry?.master && !slowCommands.has(kind);
  return detects ? pollMs : Math.min(changeTimeoutMs, longMs);
}

/**
 * A master waits for an answer while the vote is valid, because a late answer still renews it. So does a
 * candidate on the local server, which would be fenced if its promotion timed out.
 */
function maxWaitMs(k: Keeper, link: Link): number {
  const isPromoting = k.role.kind === 'electing' && link === k.own;
  if ((k.role.kind !== 'master' && !isPromoting) || link.vote === null) return 0;
  const leftMs = link.vote.renewedAt + link.vote.ttlMs - k.now;
  // With sync in effect, a stuck write on the local server costs only that vote: it expires before the
  // deadline, and the master goes on with a new session. A timeout would start a claim, which needs that vote.
  const isInEffect = !isPromoting && (k.registry?.syncNeeded ?? 0) > 0;
  return link === k.own && isInEffect ? leftMs : leftMs - 2 * leaseMarginMs(k.settings);
}

/** Nothing depends on when such a command runs, so its session can wait for it (links.ts). */
function mayBeLate({ role }: Keeper, { vote }: Link, { kind }: Command): boolean {
  const isWatching = role.kind === 'standby' || role.kind === 'replica';
  return isWatching && vote === null && (kind === 'observe' || kind === 'renew' || kind === 'report');
}

/**
 * Whether the master's local session stays if its vote expires during the present command. Its answer shows that
 * the server lives, long before a new login could. A command that changes the cluster must end with the vote.
 */
export function outlastsVote({ role, own }: Keeper, link: Link): boolean {
  return (
    role.kind === 'master' &&
    link === own &&
    link.busy !== null &&
    harmlessCommands.has(link.busy.command.kind)
  );
}

const harmlessCommands: ReadonlySet<Command['kind']> = new Set([
  'observe',
  'renew',
  'release',
  'try-vote',
  'read-desired-sync',
  'report',
]);

/** A firewall may have forgotten a remote connection. Its replacement must be able to answer before T. */
export function keptMs({ settings, own }: Keeper, link: Link): number {
  return (
    failoverTimeMs(settings) - (link === own ? 0 : settings.keepaliveTimeMs + 2 * pollTimeoutMs(settings))
  );
}

/** Sends a command on a voter's session when that is idle. */
export function send(k: Keeper, turn: Turn, link: Link, command: Command): boolean {
  if (!isIdle(link)) return false;
  const id = k.nextId++;
  const timeoutMs = Math.max(stretched(k, minTimeoutMs(k, link, command)), maxWaitMs(k, link));
  const lateAt = mayBeLate(k, link, command) ? k.now + timeoutMs : undefined;
  link.busy = { id, command, sentAt: k.now, lateAt };
  if (lateAt !== undefined) wake(k, turn, lateAt);
  const keepsSession = lateAt !== undefined || outlastsVote(k, link);
  if (command.kind === 'set-names' && link === k.own) k.namesInDoubt = command.names === holdNames;
  if (writesClusterState(command)) k.clusterStateInDoubt = true;
  if (writesClusterState(command) && command.kind !== 'write-flags') k.handOver = undefined;
  turn.effects.push({
    kind: 'command',
    voter: link.voter,
    id,
    command,
    noticeCheck: noticeCheckFor(k, link, command),
    timeoutMs: keepsSession ? Math.max(timeoutMs, keptMs(k, link)) : timeoutMs,
  });
  return true;
}

/** Whether the command writes the cluster state on the local server. */
export function writesClusterState({ kind }: Command): boolean {
  return kind === 'end-pause' || (kind.startsWith('write-') && kind !== 'write-witness');
}

/** Uniform in [from, to); xorshift32, so that a run repeats from its seed. */
export function randomBetween(k: Keeper, from: number, to: number): number {
  let x = k.random;
  x ^= x << 13;
  x ^= x >>> 17;
  x ^= x << 5;
  k.random = x >>> 0;
  return from + ((x >>> 0) / 0x1_0000_0000) * (to - from);
}
