/**
 * A worker rests after T in which the permit was ready, every server answered in time and every standby streamed.
 * Silence then counts as always, but it costs less to notice: most heartbeats are trivial, polls are glances, and
 * an answer without news needs no decisions.
 */
import type { KeeperEvent } from '../model/events.js';
import { openRequest, pauseOf } from '../model/plan.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs, holdNames, pollTimeoutMs } from '../model/types.js';
import { heartbeatMs, linkOf, masterLink, observe, seenSince } from './links.js';
import { isStarved } from './starvation.js';
import { alignedMs, due, send, type Turn, wake } from './turn.js';

/** The share of T that an observation may be old. Whether a standby could take over depends on polls of the last T / 2. */
const maxAgeShare = 0.45;
/** However long T is. */
const commandWaitMs = 2000;

export function isAtRest(k: Keeper): boolean {
  return k.now - k.disturbedAt >= failoverTimeMs(k.settings);
}

/** At rest, and for T no server has written WAL, reloaded its files, or had a command at work. */
export function isStill(k: Keeper): boolean {
  return isAtRest(k) && k.now - k.changedAt >= failoverTimeMs(k.settings);
}

/** How often a master polls the local server, and so how soon it notices a lost or returned standby. */
export function streamPollMs({ settings }: Keeper): number {
  return Math.min(1000, settings.keepaliveTimeMs / 2);
}

/** Call it before the decisions of each step, so that the event that ends a rest is followed by polls at once. */
export function trackRest(k: Keeper, turn: Turn, event: KeeperEvent, arrived: Arrived | null): void {
  if (!isRoutine(event) || !isQuiet(k)) k.disturbedAt = k.now;
  if (arrived?.command.kind !== 'observe' || arrived.answer.kind !== 'renewed') return;
  k.changedAt = k.now;
  const link = linkOf(k, arrived.voter);
  if (link !== undefined) observe(k, turn, link, 0);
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

/**
 * Sends the heartbeats that are due. All sessions have theirs at the same moment, which saves wake-ups. Nothing depends
 * on the silence of one standby to another's worker, so that session only has the glances.
 */
export function sendRestingHeartbeats(k: Keeper, turn: Turn): void {
  const [isMaster, master] = [k.role.kind === 'master', masterLink(k)];
  for (const link of k.links.values()) {
    const isPeer = !isMaster && link !== k.own && link !== master;
    const showsStreams = isMaster && link === k.own;
    // A standby's jobs learn of a command by a glance.
    const limitMs = isMaster || isPeer ? Number.POSITIVE_INFINITY : commandWaitMs;
    const since = showsStreams ? link.observedAt : link.lastAlive;
    const everyMs = showsStreams ? streamPollMs(k) : Math.min(heartbeatMs(k), limitMs);
    if (!due(k, turn, since + alignedMs(since, everyMs))) continue;
    wake(k, turn, k.now + alignedMs(k.now, everyMs));
    const maxAgeMs = Math.min(maxAgeShare * failoverTimeMs(k.settings), limitMs + everyMs / 2);
    if (showsStreams || k.now + everyMs - link.observedAt > maxAgeMs)
      send(k, turn, link, { kind: 'observe', isGlance: true });
    else if (!isPeer) send(k, turn, link, { kind: 'renew', isPing: link.vote === null });
  }
}

/**
 * Ends a step at rest early, and returns true, if it has nothing to decide. An answer without news only postpones
 * deadlines, so those of the last decisions still hold. One that falls into a round of heartbeats waits a moment for the
 * last answer, so that each round takes one decision at most.
 */
export function skipsDecisions(k: Keeper, turn: Turn, event: KeeperEvent, arrived: Arrived | null): boolean {
  const roundMs = streamPollMs(k) / 10;
  if (!isAtRest(k) || k.now >= k.decideAt + roundMs || turn.effects.length > 0 || hasNews(event, arrived))
    return false;
  sendRestingHeartbeats(k, turn);
  let decideAt = k.decideAt;
  for (const { busy } of k.links.values()) {
    if (busy === null) continue;
    wake(k, turn, busy.sentAt + pollTimeoutMs(k.settings));
    decideAt = k.decideAt + roundMs;
  }
  // An adapter that asks for a turn needs its orders.
  const isAsked = event.kind === 'wake' && turn.effects.length === 0;
  if (!isAsked && !due(k, turn, decideAt)) return true;
  turn.wakeAt = Number.POSITIVE_INFINITY;
  return false;
}

function hasNews({ kind }: KeeperEvent, arrived: Arrived | null): boolean {
  if (arrived === null) return kind !== 'wake' && kind !== 'own-probe';
  const { command, answer } = arrived;
  return answer.kind === 'observed' ? answer.isRepeated !== true : command.kind !== 'renew';
}
