/**
 * The server beside this worker: lost, crashed, frozen, fenced, started again. What is
 * decided here never needs a write on any server.
 */

import { watchWithoutServer } from '../detection/polling.js';
import { isAskedToPromote } from '../history/ranking.js';
import { votesAnotherByItsName } from '../history/same-voter.js';
import { hasLease, heldVoters, neededVotes, releaseVotes } from '../lease/lease.js';
import { isLeftAlone } from '../lease/pause.js';
import { endSession, livingMaster, ownLink, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Keeper, Role } from '../model/state.js';
import { failoverTimeMs, holdNames, pollDeadlineMs } from '../model/types.js';
import {
  decideHandoverStop,
  type HandoverStep,
  ingestHandoverStop,
  isHandingOver,
} from '../switchover/switchover-stop.js';
import { leaveAlone, whyNotStarted } from './left-alone.js';
import { enterRejoin, growingPauseMs, restartPolling } from './rejoin.js';

type Down = Extract<Role, { kind: 'down' }>;

/** The others are electing now; a server that comes up fenced is of no use to them before they are done. */
const restartPauseMs = 500;
/** A crash is over within milliseconds, and the others wait for the votes. */
const crashPollMs = 15;
/** Ending the own server is tried again so soon at the latest: the votes are kept until it has worked. */
const longestRetirePauseMs = 5000;

/**
 * While sync is wished the names are never empty on a server that may only come back as a standby. A worker that was started beside
 * a dead server does not know the wish, and that server may have been degraded: where sync is off its master takes the hold away.
 */
function fencedNames(k: Keeper): string | null {
  return k.registry === null || k.registry.syncWished > 0 ? holdNames : null;
}

export function enterStandby(k: Keeper, suspectAfter: number): void {
  k.role = {
    kind: 'standby',
    suspicion: null,
    suspectAfter,
    strayedSince: null,
    missed: null,
    deadEndSince: null,
    leftAt: Number.NEGATIVE_INFINITY,
    replayedTo: null,
    wal: null,
    saidStrayed: false,
    receiverEndedAt: Number.NEGATIVE_INFINITY,
    heldAt: Number.NEGATIVE_INFINITY,
    blocked: null,
  };
}

/** The own session is gone: find out what became of the server. */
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
  };
  turn.effects.push({ kind: 'inspect-server' });
}

/** Ends every process of the own server and marks its data directory, then (when asked) starts it as a standby. */
export function retire(k: Keeper, turn: Turn, diverged = false): void {
  k.role = {
    kind: 'down',
    wasMaster: true,
    since: k.now,
    server: 'retiring',
    retryAt: k.now,
    tries: 0,
    diverged,
  };
  turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });
}

/** The server answers again: whatever it is now, the role begins anew from what it shows. */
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
  // A pause stands for the lease of a server that cannot be looked at for T only: it may have been down, and be up beside its successor.
  const leftAlone =
    role.wasMaster && isLeftAlone(k) && !due(k, turn, role.since + failoverTimeMs(k.settings));
  // One that was stopped may be started at any moment.
  const mayWrite = role.server === 'unknown' || role.server === 'stopped-clean';
  if (role.wasMaster && mayWrite && !leftAlone && mustFence(k)) return lapseWhileDown(k, turn);
  switch (role.server) {
    case 'unknown':
      if (due(k, turn, role.retryAt)) inspectAgain(k, turn, role);
      return;
    case 'stopped-clean':
      return decideStopped(k, turn, role);
    case 'crashed':
    case 'retired':
      if (whyNotStarted(k) !== null) return leaveAlone(k, turn, role);
      // The standbys still point at a restored master, and would stream its WAL as soon as it runs.
      if (role.diverged === true && livingMaster(k) === undefined) return;
      if (due(k, turn, role.retryAt)) {
        // Only another rejoin helps there. Whole data are never replaced because their server does not start: a port in use or a wrong
        // setting keeps the next copy from starting as well.
        const master = role.unfinished === true ? livingMaster(k) : undefined;
        if (master !== undefined)
          return enterRejoin(
            k,
            turn,
            master,
            'rewind-or-copy',
            'the last one broke off and the server does not start',
          );
        role.server = 'starting';
        turn.effects.push({ kind: 'start-server', as: 'standby' });
      }
      return;
  }
}

function afterHandover(k: Keeper, turn: Turn, next: HandoverStep): void {
  if (next === 'back') back(k, turn, true);
  else if (next === 'retire') retire(k, turn);
}

/** Sync off and no lease: only the end of the server keeps it from acknowledging beside somebody else. */
export function mustFence(k: Keeper): boolean {
  return (k.registry?.syncNeeded ?? 0) === 0 && !hasLease(k);
}

export function lapseWhileDown(k: Keeper, turn: Turn): void {
  const held = heldVoters(k).length;
  const details = { held, voters: votersOf(k).length, needed: neededVotes(k) };
  note(k, turn, 'lease-lapsed', { ...details, what: 'fencing this server' });
  retire(k, turn);
}

/**
 * How long a master's server may say nothing. Others wait T after they last saw it, which may be keepalive_time before it
 * fell silent; with sync off it must be dead by then, since it acknowledges when it wakes up. With sync in effect: T.
 */
export function silenceBoundMs(k: Keeper): number {
  const failoverMs = failoverTimeMs(k.settings);
  if ((k.registry?.syncNeeded ?? 0) > 0) return failoverMs;
  return Math.max(failoverMs - k.settings.keepaliveTimeMs, k.settings.leaseTtlMs);
}

/** A server that runs but does not answer is ended, whatever it is doing. */
function inspectAgain(k: Keeper, turn: Turn, role: Down): void {
  const silentMs = k.now - ownLink(k).lastAlive;
  if (role.wasMaster && silentMs >= silenceBoundMs(k) && !isLeftAlone(k)) {
    note(k, turn, 'server-frozen', { silentMs: Math.round(silentMs) });
    return retire(k, turn);
  }
  // After a second it is something slower than a crash.
  const pauseMs = k.now - role.since < 1000 ? crashPollMs : Math.min(500, k.settings.keepaliveTimeMs / 4);
  role.retryAt = k.now + pauseMs;
  turn.effects.push({ kind: 'inspect-server' });
}

/** Stopped by somebody: a master keeps its votes for T, since a restart is no failure; nobody is started unasked. */
function decideStopped(k: Keeper, turn: Turn, role: Down): void {
  const until = role.since + failoverTimeMs(k.settings);
  if ((role.wasMaster || mayHaveLed(k)) && due(k, turn, until)) return retire(k, turn);
  if (due(k, turn, role.retryAt)) {
    role.retryAt = k.now + Math.min(500, k.settings.keepaliveTimeMs / 4);
    turn.effects.push({ kind: 'inspect-server' });
  }
}

/** The master of the row, last seen writable or asked to be: unless it is marked, this worker never resigns, and it is never silent (I21). */
function mayHaveLed(k: Keeper): boolean {
  const { obs } = ownLink(k);
  return k.registry?.master === k.settings.name && obs !== null && (!obs.inRecovery || isAskedToPromote(obs));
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
      // Whoever gets these votes in the next millisecond must find that with them.
      k.resigns = !votesAnotherByItsName(k);
      releaseVotes(k, turn);
      // Dead for certain, whether or not the news has come through the socket yet.
      endSession(k, turn, ownLink(k));
      ownLink(k).obs = null;
      role.server = 'retired';
      role.retryAt = k.now + restartPauseMs;
      return;
    case 'server-started':
      // Of a handover that was broken off, and the server has been fenced since.
      if (role.server === 'retiring' || role.server === 'retire-again' || role.server === 'retired') return;
      if (event.ok) {
        note(k, turn, 'server-started', event.detail === '' ? {} : { detail: event.detail });
        restartPolling(k);
        return;
      }
      role.tries += 1;
      role.server = 'crashed';
      role.unfinished = event.unfinished === true;
      role.retryAt = k.now + growingPauseMs(role.tries);
      note(k, turn, 'server-start-failed', { detail: event.detail, retryMs: growingPauseMs(role.tries) });
      return;
    default:
      return;
  }
}

function ingestInspection(
  k: Keeper,
  turn: Turn,
  role: Down,
  { server, standby, isFenced }: Extract<KeeperEvent, { kind: 'server-inspected' }>,
): void {
  if (role.server !== 'unknown' && role.server !== 'stopped-clean') return;
  if (server === 'crashed') {
    if (role.saidLeft !== true) note(k, turn, isFenced === true ? 'server-found-fenced' : 'server-crashed');
    // Without standby.signal it would come up writable: it may only start as a standby that follows nobody.
    // Its people have T to start it as it is; then the votes are needed where somebody may overrule the pause.
    if (role.wasMaster && isLeftAlone(k) && k.now - role.since < failoverTimeMs(k.settings))
      return leaveAlone(k, turn, role);
    if (role.wasMaster || !standby) return retire(k, turn);
    role.server = 'crashed';
    role.retryAt = k.now + growingPauseMs(role.tries);
    return;
  }
  if (server === 'stopped-clean' && role.server === 'unknown') {
    if (role.wasMaster) note(k, turn, 'server-stopped', { waitMs: failoverTimeMs(k.settings) });
    role.server = 'stopped-clean';
  }
  if (server === 'running') role.server = 'unknown';
}

/** The master's own server must answer a *new* connection, or its worker keeps votes for a dead server. Asked twice in T at least. */
export function probeOwnServer(k: Keeper, turn: Turn, role: Extract<Role, { kind: 'master' }>): void {
  const everyMs = Math.min(k.settings.keepaliveTimeMs, failoverTimeMs(k.settings) / 2);
  if (!due(k, turn, role.probedAt + everyMs)) return;
  role.probedAt = k.now;
  turn.effects.push({
    kind: 'probe-own',
    deadlineMs: Math.min(k.settings.keepaliveTimeMs, 2 * pollDeadlineMs(k.settings)),
  });
}
