/**
 * A paused cluster: what a worker leaves undone. Nobody is promoted by the row (plan.ts); here is the other half, that a master is not
 * fenced. It may go on without its lease only because no election gets past a pause that is on a majority (decision (q)), and
 * a pause ends by the hand of a master that holds the lease.
 */

import { livingMaster, ownLink, votersOf } from '../links/links.js';
import { knowsOwnRow } from '../links/local-cluster-state.js';
import { note, send, type Turn } from '../links/turn.js';
import type { Master, SeenPause } from '../model/master-state.js';
import { handoverIn, isPauseEstablished, pauseOf } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { hasLease, heldVoters, neededVotes } from './lease.js';

/** Once a turn: since when there is a pause, and whether an operator ended it here. */
export function trackPause(k: Keeper, turn: Turn): void {
  const { registry } = k;
  if (registry === null || pauseOf(registry) === null) {
    if (k.saidPaused) note(k, turn, 'cluster-resumed');
    k.pausedAt = null;
    k.overruledIn = null;
    k.saidPaused = false;
    return;
  }
  const { epoch, version } = registry;
  // Whoever has a row that gives the place away may be promoted by it: the pause counts again from the first row after that one.
  // So does one that this worker has not seen before: the worker before it may have died while it wrote the end.
  if (handoverIn(registry) !== null || k.pausedAt?.epoch !== epoch) k.pausedAt = inDoubt(k, epoch);
  else if (isDoubtOver(k, k.pausedAt.doubtedAt)) k.pausedAt = { epoch, version, established: false };
  k.pausedAt.established = isPauseEstablished(k, neededVotes(k));
  // Votes that are had again after a lapse are no lease before a claim has looked.
  const leads = k.role.kind === 'master' && k.role.lapsedAt === null && hasLease(k);
  if (k.pausedAt.established && leads) k.pausedAt.ledAt = k.now;
  if (!k.saidPaused) {
    k.saidPaused = true;
    note(k, turn, 'cluster-paused');
  }
  const { obs } = ownLink(k);
  if (obs?.overruled === true && k.overruledIn !== epoch) {
    k.overruledIn = epoch;
    note(k, turn, 'pause-overruled');
  }
  // That word has come to nothing: who gets the place later gets the pause with it.
  if (k.role.kind === 'standby' && obs?.overruled === false && livingMaster(k) !== undefined)
    k.overruledIn = null;
}

/** This node is the master of a paused cluster, by the row that it knows. */
export function isPausedMaster({ registry, settings }: Keeper): boolean {
  return pauseOf(registry) !== null && registry?.master === settings.name;
}

/** This node is the master of a pause that every election meets: neither a lapse nor a crash changes that. */
export function isLeftAlone(k: Keeper): boolean {
  return (
    k.pausedAt !== null && k.registry?.master === k.settings.name && isPauseEstablished(k, neededVotes(k))
  );
}

/**
 * Its server may acknowledge without the lease. With k_r = 0 nothing would stop it beside a successor, and one may have been elected whenever it was
 * down: by an operator's word, or before that pause came. A session that has lasted since it led shows that it never was.
 */
export function mayGoOn(k: Keeper): boolean {
  if (!isLeftAlone(k)) return false;
  const hasLasted = ownLink(k).openedAt <= (k.pausedAt?.ledAt ?? Number.NEGATIVE_INFINITY);
  return hasLasted || (k.registry?.syncNeeded ?? 0) > 0;
}

/** The lease is gone: true = this master goes on all the same. */
export function goesOnPaused(k: Keeper, turn: Turn, m: Master): boolean {
  if (!mayGoOn(k)) return false;
  if (m.lapsedAt === null) {
    m.lapsedAt = k.now;
    const held = heldVoters(k).length;
    note(k, turn, 'lease-lapsed-paused', { held, voters: votersOf(k).length, needed: neededVotes(k) });
  }
  return true;
}

/** By resume(), or by the operator whose word this master was elected by. */
function isEndAskedFor({ registry, overruledIn }: Keeper): boolean {
  const overruled = registry !== null && overruledIn !== null && overruledIn < registry.epoch;
  return overruled || pauseOf(registry) === 'ending';
}

export function endPause(k: Keeper, turn: Turn): void {
  if (pauseOf(k.registry) === null || !hasLease(k)) return;
  if (isEndAskedFor(k) && send(k, turn, ownLink(k), { kind: 'end-pause' })) doubtPause(k);
}

/**
 * A row goes out by which others may stand, and its answer may get lost. Which version it gets is not known (people write rows, too): no pause
 * lets this master go on without its lease until its own server has told what stands there.
 */
export function doubtPause(k: Keeper): void {
  if (k.registry !== null && k.pausedAt !== null) k.pausedAt = inDoubt(k, k.registry.epoch);
}

function inDoubt({ now }: Keeper, epoch: number): SeenPause {
  return { epoch, version: Number.POSITIVE_INFINITY, established: false, doubtedAt: now };
}

/** By a look that began after that write, with the own vote in hand: a commit that outlives its session keeps the vote (P30). */
function isDoubtOver(k: Keeper, doubtedAt: number | undefined): boolean {
  return doubtedAt !== undefined && ownLink(k).obsAt > doubtedAt && knowsOwnRow(k);
}
