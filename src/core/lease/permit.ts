/** When a master may have a permit, and what its worker concludes from one (I37). permit-order.ts gives it. */
import { allServers } from '../links/links.js';
import { isStarved } from '../links/starvation.js';
import type { Turn } from '../links/turn.js';
import type { OwnPermit } from '../model/permit.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, type Quorum, type Registry } from '../model/types.js';
import { hasLease, leaseUntil, neededOf } from './lease.js';
import { isLeftAlone } from './pause.js';
import { confirmedUntil, newWatch, sparedUntil } from './watch.js';

export type PermitObstacle = 'sync-off' | 'degraded' | 'two-nodes' | 'no-majority';

/**
 * Why this cluster state allows no permit; null = it allows one. The master and k standbys must be a majority.
 * Otherwise they would go on committing beside a failover that accepts a loss. Servers that are about to vote count too.
 */
export function permitObstacle(registry: Registry, quorum: Quorum): PermitObstacle | null {
  if (registry.syncNeeded === 0) return registry.syncWished === 0 ? 'sync-off' : 'degraded';
  if (quorum === 'survivor' && neededOf(registry, quorum) === 1) return 'two-nodes';
  return 2 * (registry.syncNeeded + 1) > allServers(registry).size ? null : 'no-majority';
}

/** False = any permit is withdrawn. */
export function allowsPermit(k: Keeper): boolean {
  const { registry, settings } = k;
  if (!settings.workerGraceMs || registry?.master !== settings.name) return false;
  return mayStayMaster(k) && !isLeftAlone(k) && permitObstacle(registry, settings.quorum) === null;
}

function mayStayMaster({ role, registry }: Keeper): boolean {
  if (role.kind !== 'master')
    return role.kind === 'starting' || (role.kind === 'down' && role.server === 'unknown');
  // The last terms may count the other server.
  if (registry?.syncMembers.some((name) => role.disputed.has(name))) return false;
  // From the pause of the pools on, the clients of a switchover wait for this worker.
  const phase = role.handover?.phase;
  return phase !== 'pause' && phase !== 'mark' && phase !== 'reach';
}

/** The local server still shows a permit that is being withdrawn. */
export function awaitsWithdrawal(k: Keeper): boolean {
  return k.permit !== null && !allowsPermit(k);
}

export function ingestPermit(k: Keeper, { voter, answer }: Arrived): void {
  if (voter !== k.settings.name || answer.kind !== 'observed') return;
  const { run = '', permit } = answer.observation.gate ?? {};
  if (!permit?.watcher || (permit.state !== 'ready' && permit.state !== 'in-use')) k.permit = null;
  else if (k.permit?.run === run) k.permit.watcher = permit.watcher;
  else k.permit = newPermit(run, permit.watcher, k.now);
}

function newPermit(run: string, watcher: number, now: number): OwnPermit {
  return { run, watcher, watch: newWatch(now), lateAt: Number.NEGATIVE_INFINITY, signal: null };
}

/** Any order of this master may give its server a permit, which shows only in a later poll. */
export function expectsPermit(k: Keeper): boolean {
  if (k.permit !== null || k.role.kind !== 'master' || k.role.lapsedAt !== null) return false;
  return k.own.observation?.gate?.permit !== undefined && allowsPermit(k);
}

/**
 * For a worker that has lost its lease before that poll, as in a stall. Call it before the step, and then sample the
 * watcher. `findWatcher` returns 0 if none runs.
 */
export function findUnseenPermit(k: Keeper, now: number, findWatcher: () => number): void {
  if (!expectsPermit(k) || now < leaseUntil(k)) return;
  const watcher = findWatcher();
  if (watcher !== 0) k.permit = newPermit(k.own.observation?.gate?.run ?? '', watcher, now);
}

/** Call it at the start of each step. */
export function trackLateness(k: Keeper): void {
  if (k.permit !== null && (lacksCpu(k) || !hasLease(k))) k.permit.lateAt = k.now;
}

/** A worker with a higher priority than its server is punctual, but its logins are not. */
function lacksCpu(k: Keeper): boolean {
  return isStarved(k) || (k.permit !== null && k.now - k.permit.watch.starvedAt < failoverTimeMs(k.settings));
}

/**
 * Starts worker_grace again while this worker or its server lacks CPU time, because a successor would inherit the load.
 * A worker that keeps crashing has never led, and so sends nothing. A grace of T is never extended.
 */
export function signalWatcher(k: Keeper, turn: Turn): void {
  const { permit, now } = k;
  const failoverMs = failoverTimeMs(k.settings);
  if (permit === null || graceMs(k) <= failoverMs) return;
  const { signal, watcher } = permit;
  const isDue =
    signal === null
      ? k.leads
      : signal.watcher !== watcher || (now - signal.at >= failoverMs / 5 && lacksCpu(k));
  if (!isDue) return;
  permit.signal = { watcher, at: now };
  turn.effects.push({ kind: 'signal-watcher', pid: watcher });
}

export function isLate({ permit, now, settings }: Keeper): boolean {
  return permit !== null && now - permit.lateAt < failoverTimeMs(settings);
}

/** The local server may run and commit without the lease. */
export function isSpared(k: Keeper): boolean {
  return (
    k.permit !== null && allowsPermit(k) && k.now < sparedUntil(k.permit.watch, failoverTimeMs(k.settings))
  );
}

function isConfirming(k: Keeper): boolean {
  return (
    k.permit !== null && allowsPermit(k) && k.now < confirmedUntil(k.permit.watch, failoverTimeMs(k.settings))
  );
}

/** A late worker cannot tell a slow server from its own delay. So it blames no server whose WAL is confirmed. */
export function excusesServer(k: Keeper, faultSince: number): boolean {
  return isLate(k) && excusesSilence(k, faultSince);
}

/**
 * Under load, the worker's session may be the only one that waits. The excuse must end, because the confirmed WAL may
 * be only the watcher's own. A stall of this worker does not count, nor does a lack of CPU time.
 */
export function excusesSilence(k: Keeper, since = k.own.lastAlive): boolean {
  const from = Math.max(since, k.awakeSince, k.permit?.signal?.at ?? since);
  // Standbys that catch up confirm nothing. Without the lease, hold_time ends a real silence.
  const isLeftToWatcher = !hasLease(k) && lacksCpu(k) && isSpared(k);
  return (isConfirming(k) || isLeftToWatcher) && k.now - from < 2 * graceMs(k);
}

/** How long a master may lack its lease. Routing that needs the worker gets the failover after T. */
export function graceMs({ settings, routingNeedsWorker }: Keeper): number {
  return Math.max(failoverTimeMs(settings), routingNeedsWorker ? 0 : (settings.workerGraceMs ?? 0));
}

/** How often a worker samples the watcher while only the permit keeps its server alive. */
export function sampleEveryMs({ settings }: Keeper): number {
  return failoverTimeMs(settings) / 20;
}
