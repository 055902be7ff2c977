/**
 * Handles a local server that is lost, crashed or hung: inspects it, fences it, and restarts it. No decision
 * here needs a write on any server.
 */

import { watchWithoutServer } from '../detection/polling.js';
import { isAskedToPromote } from '../history/ranking.js';
import { isNameTakenByVoter } from '../history/same-voter.js';
import { hasLease, noteLapse, releaseVotes } from '../lease/lease.js';
import { isHeldInPause, isLeftAlone } from '../lease/pause.js';
import { excusesSilence } from '../lease/permit.js';
import { allServers, endSession, isConnected, livingMaster, ownLink } from '../links/links.js';
import { alignedMs, due, note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper, Role } from '../model/state.js';
import { failoverTimeMs, holdNames, pollTimeoutMs } from '../model/types.js';
import {
  decideHandoverStop,
  type HandoverStep,
  ingestHandoverStop,
  isHandingOver,
} from '../switchover/switchover-stop.js';
import { leaveAlone, whyNotStarted } from './left-alone.js';
import { backoffMs, enterRejoin, restartPolling } from './rejoin.js';
import { givesUpRecovery } from './slow-recovery.js';

type Down = Extract<Role, { kind: 'down' }>;

/** The other nodes are electing now, and a fenced server is of no use to them until they are done. */
const restartPauseMs = 500;
/** Inspect often: a crash is over within milliseconds, and the other nodes are waiting for the votes. */
const crashPollMs = 15;
/** The longest pause between attempts to kill the local server. The votes are kept until one succeeds. */
const longestRetirePauseMs = 5000;
/** How often a worker beside unfinished data looks for a master, and how often it logs that there is none. */
const sourcePollMs = 1000;
const noSourceLogMs = 60_000;

/**
 * While sync is desired, a fenced server gets the commit hold. It also gets the hold if the worker knows no
 * cluster state, because the server may have been a degraded master. If sync is off, the next master lifts
 * it.
 */
function fencedNames(k: Keeper): string | null {
  return k.registry === null || k.registry.syncWished > 0 ? holdNames : null;
}

export function enterStandby(k: Keeper, suspectAfter: number): void {
  k.role = {
    kind: 'standby',
    suspicion: null,
    suspectAfter,
    detachedSince: null,
    postponed: null,
    deadEndSince: null,
    leftAt: Number.NEGATIVE_INFINITY,
    replayedTo: null,
    wal: null,
    isDetachmentLogged: false,
    receiverEndedAt: Number.NEGATIVE_INFINITY,
    heldAt: Number.NEGATIVE_INFINITY,
    blocked: null,
  };
}

/** The local session has ended: find out what became of the server. */
export function enterDown(k: Keeper, turn: Turn, wasMaster: boolean): void {
  const link = ownLink(k);
  note(k, turn, 'server-lost', { failure: link.failure ?? '-', detail: link.detail });
  k.role = {
    kind: 'down',
    wasMaster,
    since: k.now,
    server: 'unknown',
    retryAt: k.now + crashPollMs,
    tries: 0,
    trials: k.role.kind === 'master' ? k.role : undefined,
  };
  turn.effects.push({ kind: 'inspect-server' });
}

/** Kills every process of the local server and fences it. decideDown later starts it as a standby. */
export function retire(k: Keeper, turn: Turn, diverged = false): void {
  const { own, role } = k;
  const isRunning = isConnected(own) || own.failure === 'timeout' || own.failure === 'speaks';
  k.role = {
    kind: 'down',
    wasMaster: true,
    since: k.now,
    server: 'retiring',
    retryAt: k.now,
    tries: 0,
    diverged,
    wasKilled: isRunning || (role.kind === 'down' && role.wasKilled === true),
  };
  turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });
}

/** The server answers again, so the role is chosen anew from what it shows. */
function back(k: Keeper, turn: Turn, wasMaster: boolean): void {
  note(k, turn, 'server-back');
  k.role = { kind: 'starting', wasMaster };
}

export function decideDown(k: Keeper, turn: Turn, role: Down): void {
  const link = ownLink(k);
  watchWithoutServer(k, turn);
  if (role.server === 'retiring' || role.server === 'starting') return;
  if (isHandingOver(role)) return afterHandover(k, turn, decideHandoverStop(k, turn, role));
  if (role.server === 'retire-again') {
    if (!due(k, turn, role.retryAt)) return;
    role.server = 'retiring';
    turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged: role.diverged === true });
    return;
  }
  if (link.session === 'open') return back(k, turn, role.wasMaster);
  // A pause replaces the lease for only T while the server cannot be polled. The server may have been down,
  // and now be running beside its successor.
  const leftAlone =
    role.wasMaster && isLeftAlone(k) && !due(k, turn, role.since + failoverTimeMs(k.settings));
  // An operator may start a stopped server at any moment.
  const mayWrite = role.server === 'unknown' || role.server === 'stopped-clean';
  const isHeld = role.server === 'unknown' && isHeldInPause(k);
  if (role.wasMaster && mayWrite && !leftAlone && !isHeld && mustFence(k)) return lapseWhileDown(k, turn);
  switch (role.server) {
    case 'unknown':
      if (givesUpRecovery(k, turn, role)) return retireForSuccessor(k, turn);
      if (due(k, turn, role.retryAt)) inspectAgain(k, turn, role);
      return;
    case 'stopped-clean':
      return decideStopped(k, turn, role);
    case 'crashed':
    case 'retired':
      if (whyNotStarted(k) !== null) return leaveAlone(k, turn, role);
      // The standbys still point at a restored master, and would stream its WAL as soon as it runs.
      if (role.diverged === true && livingMaster(k) === undefined) return;
      return startOrRejoin(k, turn, role);
  }
}

/**
 * The standbys have no session on a recovering server, so they learn of its end only by their next poll. If it
 * were back before that, it would rank first and they would wait for it.
 */
function retireForSuccessor(k: Keeper, turn: Turn): void {
  retire(k, turn);
  if (k.role.kind === 'down') k.role.restartPauseMs = failoverTimeMs(k.settings);
}

/**
 * Only another rejoin repairs an unfinished one, so it does not wait for the delay between starts. Intact data
 * are never replaced because the server does not start: a port in use or a wrong setting would stop a fresh
 * copy too.
 */
function startOrRejoin(k: Keeper, turn: Turn, role: Down): void {
  const master = role.unfinished === true ? livingMaster(k) : undefined;
  if (master !== undefined) {
    const why = 'the last rewind or copy was interrupted, and the server does not start';
    return enterRejoin(k, turn, master, 'rewind-or-copy', why);
  }
  if (!due(k, turn, role.retryAt)) return;
  role.server = 'starting';
  turn.effects.push({ kind: 'start-server', as: 'standby' });
}

function afterHandover(k: Keeper, turn: Turn, next: HandoverStep): void {
  if (next === 'back') back(k, turn, true);
  else if (next === 'retire') retire(k, turn);
}

/**
 * With sync not in effect and no lease, only fencing keeps the server from acknowledging beside another
 * master.
 */
export function mustFence(k: Keeper): boolean {
  return (k.registry?.syncNeeded ?? 0) === 0 && !hasLease(k) && !isAlone(k);
}

/**
 * True if no other node is registered or votes. The only node must be this one: the cluster state may describe
 * a cluster in which another node is alone.
 */
export function isAlone({ registry, settings }: Keeper): boolean {
  return registry !== null && [...allServers(registry).keys()].every((name) => name === settings.name);
}

export function lapseWhileDown(k: Keeper, turn: Turn): void {
  noteLapse(k, turn, 'fencing this server');
  retire(k, turn);
}

/**
 * How long a master's server may be silent before it is killed: T with sync in effect, otherwise less. The
 * other nodes wait T from when they last saw it, which may be keepalive_time before it fell silent. Without
 * sync it must be dead by then, because it would acknowledge commits when it wakes up.
 */
export function silenceTimeoutMs(k: Keeper): number {
  const failoverMs = failoverTimeMs(k.settings);
  if ((k.registry?.syncNeeded ?? 0) > 0) return failoverMs;
  return Math.max(failoverMs - k.settings.keepaliveTimeMs, k.settings.leaseTtlMs);
}

/**
 * Inspects the server again. A master that runs but stays silent too long is killed, whatever it is doing.
 */
function inspectAgain(k: Keeper, turn: Turn, role: Down): void {
  const silentMs = k.now - ownLink(k).lastAlive;
  const isKept = isLeftAlone(k) || isHeldInPause(k);
  if (role.wasMaster && silentMs >= silenceTimeoutMs(k) && !isKept && !excusesSilence(k)) {
    note(k, turn, 'server-frozen', { silentMs: Math.round(silentMs) });
    return retire(k, turn);
  }
  // After one second this is not a simple crash, so inspect less often.
  const pauseMs = k.now - role.since < 1000 ? crashPollMs : Math.min(500, k.settings.keepaliveTimeMs / 4);
  // Be back when the silence ends. Otherwise the guard kills a frozen master first, and the log reports a crash.
  const leftMs = silenceTimeoutMs(k) - silentMs;
  role.retryAt = k.now + (role.wasMaster && leftMs > 0 ? Math.min(pauseMs, leftMs) : pauseMs);
  turn.effects.push({ kind: 'inspect-server' });
}

/**
 * When a master that has not come back is fenced. A slow shutdown does not use up that time while no other
 * node can be elected.
 */
export function downUntil(k: Keeper, role: Down): number {
  const failoverMs = failoverTimeMs(k.settings);
  if (!hasLease(k) && !isAlone(k)) return role.since + failoverMs;
  if (role.handover !== undefined) return role.handover.until;
  const stoppedAt = role.server === 'stopped-clean' ? ownLink(k).lastAlive : role.since;
  return Math.max(role.since, stoppedAt) + failoverMs;
}

/**
 * After a clean stop a master keeps its votes for T, because a restart is not a failure, and is then fenced.
 * Any other stopped server is left for the operator to start.
 */
function decideStopped(k: Keeper, turn: Turn, role: Down): void {
  const until = downUntil(k, role);
  if ((role.wasMaster || mayHaveLed(k)) && due(k, turn, until)) return retire(k, turn);
  if (due(k, turn, role.retryAt)) {
    role.retryAt = k.now + Math.min(500, k.settings.keepaliveTimeMs / 4);
    turn.effects.push({ kind: 'inspect-server' });
  }
}

/**
 * True if the cluster state names this node as master, and its server was last seen writable or asked to
 * promote. It must be fenced: until then this worker neither resigns nor falls silent, which blocks elections
 * (I21).
 */
function mayHaveLed(k: Keeper): boolean {
  const { observation } = ownLink(k);
  return (
    k.registry?.master === k.settings.name &&
    observation !== null &&
    (!observation.inRecovery || isAskedToPromote(observation))
  );
}

export function ingestDown(k: Keeper, turn: Turn, role: Down, event: KeeperEvent): void {
  if (isHandingOver(role)) return afterHandover(k, turn, ingestHandoverStop(k, turn, role, event));
  switch (event.kind) {
    case 'server-inspected':
      return ingestInspection(k, turn, role, event);
    case 'server-retired':
      if (!event.ok) {
        note(k, turn, 'server-retire-failed', { detail: event.detail });
        role.tries += 1;
        role.server = 'retire-again';
        role.retryAt = k.now + Math.min(longestRetirePauseMs, 50 * 2 ** role.tries);
        return;
      }
      note(k, turn, 'server-retired');
      // Resign first: a candidate that gets these votes a millisecond later must find the resignation.
      k.resigns = !isNameTakenByVoter(k);
      releaseVotes(k, turn);
      // The server is certainly dead, even if the socket has not reported that yet.
      endSession(k, turn, ownLink(k));
      ownLink(k).observation = null;
      role.server = 'retired';
      role.retryAt = k.now + (role.restartPauseMs ?? restartPauseMs);
      return;
    case 'server-started':
      // This start belongs to a cancelled switchover, and the server has been fenced since.
      if (role.server === 'retiring' || role.server === 'retire-again' || role.server === 'retired') return;
      if (event.ok) {
        note(k, turn, 'server-started', event.detail === '' ? {} : { detail: event.detail });
        restartPolling(k);
        return;
      }
      role.server = 'crashed';
      role.unfinished = event.unfinished === true;
      if (event.lacksSource === true) return awaitSource(k, turn, role, event.detail);
      role.tries += 1;
      role.retryAt = k.now + backoffMs(role.tries);
      note(k, turn, 'server-start-failed', { detail: event.detail, retryMs: backoffMs(role.tries) });
      return;
    default:
      return;
  }
}

/** The delay does not grow: asking costs little, and the next master may need this node for its majority. */
function awaitSource(k: Keeper, turn: Turn, role: Down, detail: string): void {
  role.retryAt = k.now + sourcePollMs;
  if (k.now - (role.noSourceLoggedAt ?? Number.NEGATIVE_INFINITY) < noSourceLogMs) return;
  role.noSourceLoggedAt = k.now;
  note(k, turn, 'server-start-failed', { detail, retryMs: sourcePollMs });
}

/** The guard kills a frozen master while this worker still waits for a new session. That is no crash. */
function noteDeath(k: Keeper, turn: Turn, role: Down, isFenced: boolean): void {
  const { lastAlive } = ownLink(k);
  const silentMs = k.now - lastAlive;
  if (role.wasMaster && k.awakeSince <= lastAlive && silentMs >= silenceTimeoutMs(k) && !isLeftAlone(k))
    note(k, turn, 'server-frozen', { silentMs: Math.round(silentMs) });
  else note(k, turn, isFenced ? 'server-found-fenced' : 'server-crashed');
}

function ingestInspection(
  k: Keeper,
  turn: Turn,
  role: Down,
  { server, standby, isFenced }: Extract<KeeperEvent, { kind: 'server-inspected' }>,
): void {
  if (role.server !== 'unknown' && role.server !== 'stopped-clean') return;
  if (server === 'crashed') {
    // The guard creates standby.signal before it kills a master, and writes the rest of the fence afterwards.
    if (role.loggedLeft !== true) {
      const isByGuard = role.wasMaster && standby;
      // The guard also fences a server that an operator has stopped.
      role.wasKilled = isByGuard && role.server === 'unknown' && ownLink(k).cut !== 'planned-stop';
      noteDeath(k, turn, role, isFenced === true || isByGuard);
    }
    // In a pause, the operator has T to restart a crashed master as it is. After T the votes are freed,
    // because a failover request that overrules the pause needs them. Fencing is needed because a server
    // without standby.signal would start writable, and it may start only as a standby that follows nobody.
    const awaitsOperator = role.wasMaster && role.wasKilled !== true && isLeftAlone(k);
    if (awaitsOperator && k.now - role.since < failoverTimeMs(k.settings)) return leaveAlone(k, turn, role);
    if (role.wasMaster || !standby) return retire(k, turn);
    role.server = 'crashed';
    role.retryAt = k.now + backoffMs(role.tries);
    return;
  }
  if (server === 'stopped-clean' && role.server === 'unknown') {
    if (role.wasMaster) note(k, turn, 'server-stopped', { waitMs: failoverTimeMs(k.settings) });
    role.server = 'stopped-clean';
  }
  if (server === 'running') role.server = 'unknown';
}

/**
 * Checks at least twice in T that the master's postmaster makes progress. Otherwise the worker could
 * keep the votes for a dead server.
 */
export function probeOwnServer(k: Keeper, turn: Turn, role: Extract<Role, { kind: 'master' }>): void {
  if (!due(k, turn, role.probedAt + alignedMs(role.probedAt, probeEveryMs(k)))) return;
  role.probedAt = k.now;
  // A probe waits until the next one begins, so a hung server that resumes before T always answers one.
  turn.effects.push({ kind: 'probe-own', timeoutMs: Math.max(probeTimeoutMs(k), probeEveryMs(k)) });
}

export function probeEveryMs(k: Keeper): number {
  return Math.min(k.settings.keepaliveTimeMs, failoverTimeMs(k.settings) / 2);
}

export function probeTimeoutMs(k: Keeper): number {
  return Math.min(k.settings.keepaliveTimeMs, 2 * pollTimeoutMs(k.settings));
}
