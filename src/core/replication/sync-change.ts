/**
 * Carries out one change of the synchronous set on the master, phase by phase. sync-plan.ts says why it is
 * safe.
 */

import type { Lsn } from '../formats/lsn.js';
import { fencingEndsAt } from '../lease/fencing-window.js';
import { writeToWitnesses } from '../lease/witness.js';
import { observe, ownLink } from '../links/links.js';
import { unanswered } from '../links/local-cluster-state.js';
import { due, isIdle, note, send, type Turn, wake } from '../links/turn.js';
import type { SyncState } from '../model/effects.js';
import type { DesiredSync, Master, SyncChange } from '../model/master-state.js';
import type { Arrived, Keeper } from '../model/state.js';
import { holdNames } from '../model/types.js';
import { isConfirmed } from './confirmation.js';
import {
  awaitFlush,
  canEstablish,
  flushedBy,
  isEstablished,
  isFlushedOrTimedOut,
  namesStreaming,
  unableTimeoutMs,
} from './established.js';
import { describeSync, namesFor, type SyncStep, syncStateOf } from './sync-plan.js';

/**
 * Commits wait under the commit hold, so a change is abandoned after this time and the old setting restored.
 */
const holdTimeoutMs = 3000;
/** The pause after an abandoned change under the commit hold, so that commits get their turn. */
const abandonPauseMs = 5000;

export function startSyncChange(k: Keeper, turn: Turn, master: Master, step: SyncStep): void {
  const current = syncStateOf(registryOf(k));
  note(k, turn, 'sync-change', {
    from: describeSync(current),
    to: describeSync(step.target),
    path: step.path,
  });
  const holds = step.path === 'under-hold' || mustAwaitFencing(k, step.target);
  if (holds && ownLink(k).observation?.names !== holdNames) master.changeHeldAt = k.now;
  master.change = {
    target: step.target,
    path: step.path,
    phase: holds ? 'hold' : 'write',
    since: k.now,
    lsn: null,
    flushedAt: null,
    sent: false,
    unproven: '',
  };
}

function mustAwaitFencing(k: Keeper, { needed, wished }: SyncState): boolean {
  return needed === 0 && wished > 0 && fencingEndsAt(k, k.now) > k.now;
}

/** Gives the standby its time to power this host off. */
function awaitFencing(k: Keeper, turn: Turn, change: SyncChange): void {
  if (!due(k, turn, fencingEndsAt(k, change.since))) return;
  change.since = k.now;
  enter(change, change.path === 'under-hold' ? 'prove' : 'write');
  wake(k, turn, k.now);
}

function registryOf(k: Keeper) {
  if (k.registry === null) throw new Error('invariant: a master has a registry');
  return k.registry;
}

function enter(change: SyncChange, phase: SyncChange['phase']): void {
  change.phase = phase;
  change.sent = false;
}

export function abandonSyncChange(k: Keeper, turn: Turn, master: Master, why: string): void {
  const { change } = master;
  if (change === null) return;
  note(k, turn, 'sync-change-abandoned', { phase: change.phase, why });
  master.change = null;
  master.changeAfter = change.path === 'under-hold' ? k.now + abandonPauseMs : k.now;
}

/** Runs the present phase. Every phase either sends one command or waits for a poll of the local server. */
export function stepSyncChange(k: Keeper, turn: Turn, master: Master, desiredSync: DesiredSync): void {
  const { change } = master;
  if (change === null) return;
  const link = ownLink(k);
  if (change.sent && isIdle(link)) {
    // The command got no answer. A write is abandoned: the cluster state has been read since, and the setting
    // will follow whichever version is there. Any other command can be repeated.
    if (change.phase === 'write') return abandonSyncChange(k, turn, master, unanswered);
    change.sent = false;
  }
  const beforeWrite = change.phase === 'hold' || change.phase === 'prove' || change.phase === 'flush';
  if (beforeWrite && k.now - change.since > holdTimeoutMs)
    return abandonSyncChange(
      k,
      turn,
      master,
      `not finished within ${holdTimeoutMs} ms${unprovenText(change)}`,
    );
  if (beforeWrite) wake(k, turn, change.since + holdTimeoutMs + 1);
  if (change.phase === 'hold' && !change.sent) {
    change.sent = send(k, turn, link, { kind: 'set-names', names: holdNames });
  } else if (change.phase === 'await-fencing') {
    awaitFencing(k, turn, change);
  } else if (change.phase === 'prove' && !change.sent) {
    change.sent = send(k, turn, link, { kind: 'prove-hold' });
  } else if (change.phase === 'flush') {
    flushPhase(k, turn, change);
  } else if (change.phase === 'write' && !change.sent) {
    change.sent = send(k, turn, link, {
      kind: 'write-sync',
      sync: change.target,
      canWait: true,
    });
  } else if (change.phase === 'establish' && change.lsn !== null) {
    const clusterState = registryOf(k);
    if (mayBeKept(k, change, change.lsn)) writeToWitnesses(k, turn, clusterState);
    if (!isEstablished(k, change.lsn, change.since, clusterState)) {
      observe(k, turn, link, 5, awaitFlush(k, change.lsn, change.target));
      return;
    }
    if (!isConfirmed(k, turn, change)) return;
    enter(change, 'apply');
    stepSyncChange(k, turn, master, desiredSync);
  } else if (change.phase === 'apply' && !change.sent) {
    change.sent = send(k, turn, link, {
      kind: 'set-names',
      names: namesFor(change.target, desiredSync.method, k),
    });
  }
}

/**
 * True if no standby acknowledges commits, and the cluster state that would release them cannot reach a
 * majority. The remaining nodes need a fresh copy before they can follow, but this master needs their votes.
 */
export function isStuck(k: Keeper, turn: Turn, { change, pending }: Master): boolean {
  const names = ownLink(k).observation?.names;
  // Sync was already degraded, so commits go on.
  if (names === '') return false;
  // A master can be stuck without a change. After a gap in the lease, nothing changes until the cluster state
  // is established again, and a commit hold may be left over.
  if (change === null && (pending === null || (names !== holdNames && isServed(k)))) return false;
  if (
    change !== null &&
    (change.phase !== 'establish' || change.target.needed > 0 || change.target.wished === 0)
  )
    return false;
  const since = change?.since ?? pending?.since ?? k.now;
  return !canEstablish(k) && due(k, turn, since + unableTimeoutMs(k));
}

/** Do as many members of R stream as a commit waits for? */
function isServed(k: Keeper): boolean {
  const { syncMembers, syncNeeded } = registryOf(k);
  const streaming = namesStreaming(k);
  return syncMembers.filter((name) => streaming.has(name)).length >= syncNeeded;
}

function unprovenText({ phase, unproven }: SyncChange): string {
  return phase === 'prove' && unproven !== '' ? ` (${unproven})` : '';
}

/**
 * May the witnesses have this cluster state yet? One that switches sync off goes to the streaming nodes
 * first, like every cluster state while sync is off.
 */
function mayBeKept(k: Keeper, { target, since }: SyncChange, lsn: Lsn): boolean {
  return target.wished > 0 || isFlushedOrTimedOut(k, lsn, since, holdTimeoutMs);
}

/**
 * Waits until k members of the new R have the flush position that was read after the commit hold was proven.
 */
function flushPhase(k: Keeper, turn: Turn, change: SyncChange): void {
  const link = ownLink(k);
  observe(k, turn, link, 5);
  if (link.observation === null || link.observedAt < change.since) return;
  if (change.lsn === null) {
    change.lsn = link.observation.received;
  }
  const flushed = flushedBy(k, change.lsn);
  if (change.target.members.filter((name) => flushed.has(name)).length >= change.target.needed)
    enter(change, 'write');
}

/** Takes in the answer to this change's own command. */
export function ingestSyncChange(k: Keeper, turn: Turn, master: Master, arrived: Arrived): void {
  const { change } = master;
  if (change === null) return;
  const { command, answer } = arrived;
  if (command.kind === 'set-names' && answer.kind === 'busy') {
    // The configuration files have an error. No setting takes effect until an operator fixes it.
    if (change.phase === 'hold')
      abandonSyncChange(k, turn, master, answer.detail ?? 'synchronous_standby_names did not take effect');
    else change.sent = false;
  } else if (change.phase === 'hold' && command.kind === 'set-names') {
    const waits = mustAwaitFencing(k, change.target);
    enter(change, waits ? 'await-fencing' : 'prove');
    if (!waits) return;
    change.since = k.now;
    note(k, turn, 'awaits-fencing', { waitMs: Math.round(fencingEndsAt(k, k.now) - k.now) });
  } else if (change.phase === 'prove' && answer.kind === 'proven') {
    if (answer.proven) {
      change.since = k.now;
      enter(change, 'flush');
    } else {
      change.sent = false;
      change.unproven = answer.detail;
    }
  } else if (change.phase === 'write' && answer.kind === 'written') {
    enter(change, 'establish');
    change.lsn = answer.lsn;
    change.since = k.now;
  } else if (change.phase === 'write' && answer.kind === 'busy') {
    // Nothing was written. Restore the old setting, so that commits do not wait for a lock in somebody's
    // psql.
    abandonSyncChange(k, turn, master, answer.detail ?? 'the registry is locked');
  } else if (change.phase === 'apply' && command.kind === 'set-names') {
    note(k, turn, 'sync-changed', {
      to: describeSync(change.target),
      tookMs: Math.round(k.now - change.since),
    });
    master.change = null;
  }
}
