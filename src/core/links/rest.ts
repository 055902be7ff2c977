/**
 * A worker rests after T in which the permit was ready, every server answered in time and every standby streamed.
 * It keeps every heartbeat, so silence counts as always. But most heartbeats are then a trivial statement in place of a poll.
 */
import type { KeeperEvent } from '../model/events.js';
import { openRequest, pauseOf } from '../model/plan.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, holdNames, pollTimeoutMs } from '../model/types.js';
import { heartbeatMs, masterLink, observe, seenSince } from './links.js';
import { isStarved } from './starvation.js';
import { alignedMs, due, send, type Turn } from './turn.js';

/** The share of T that an observation may be old. Whether a standby could take over depends on polls of the last T / 2. */
const maxAgeShare = 0.45;

export function isAtRest(k: Keeper): boolean {
  return k.now - k.disturbedAt >= failoverTimeMs(k.settings);
}

/** Call it before the decisions of each step, so that the event that ends a rest is followed by polls at once. */
export function trackRest(k: Keeper, event: KeeperEvent): void {
  if (!isRoutine(event) || !isQuiet(k)) k.disturbedAt = k.now;
}

function isRoutine(event: KeeperEvent): boolean {
  if (event.kind === 'own-probe') return event.alive;
  if (event.kind === 'login-answered') return (event.internalError ?? event.resourceError) === undefined;
  if (event.kind === 'standby-probe') return event.passed;
  return event.kind === 'wake' || event.kind === 'answer' || event.kind === 'next-master';
}

function isQuiet(k: Keeper): boolean {
  const { role, registry } = k;
  const master = masterLink(k);
  const isSettled =
    role.kind === 'master'
      ? role.lapsedAt === null && !role.usesPermit && role.change === null && !role.isOverloaded
      : role.kind === 'standby' && role.suspicion === null && k.stall === null;
  if (!isSettled || isStarved(k) || pauseOf(registry) !== null || openRequest(registry) !== null)
    return false;
  // Only a poll moves the window in which the standby of two nodes may fence its master.
  if (k.settings.fencingWaitMs !== undefined && registry?.voters.length === 2) return false;
  const shown = master?.observation;
  if (shown?.gate?.permit?.state !== 'ready' || shown.names === holdNames || shown.oldestCommit) return false;
  for (const link of k.links.values()) if (!isLinkQuiet(k, link, link === master)) return false;
  return true;
}

function isLinkQuiet(k: Keeper, link: Link, isMaster: boolean): boolean {
  const { observation, busy, trace } = link;
  if (observation === null || !seenSince(link, link.openedAt) || observation.stopping !== undefined)
    return false;
  if (busy !== null && k.now - busy.sentAt >= pollTimeoutMs(k.settings)) return false;
  // The master's worker lacks this vote, or has missed a renewal.
  if (
    k.role.kind === 'master'
      ? link.vote === null
      : trace !== null && trace.seenAt - trace.loggedAt > 2 * heartbeatMs(k)
  )
    return false;
  if (link.witness !== null) return true;
  if (isMaster) return !observation.inRecovery;
  return observation.walReceiver?.status === 'streaming' && !observation.fenced;
}

/** The heartbeat of a worker at rest. All sessions have theirs at the same moment, which saves wake-ups. */
export function sendRestingHeartbeat(k: Keeper, turn: Turn, link: Link): void {
  const everyMs = heartbeatMs(k);
  if (!due(k, turn, link.lastAlive + alignedMs(link.lastAlive, everyMs))) return;
  if (k.now + everyMs - link.observedAt > maxAgeShare * failoverTimeMs(k.settings)) observe(k, turn, link, 0);
  else send(k, turn, link, { kind: 'renew' });
}
