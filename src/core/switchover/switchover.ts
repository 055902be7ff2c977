/**
 * The master's side of a switchover, up to the stop of its server: read the request, check it, warm the
 * target, checkpoint, pause PgBouncer, write "handing-over" into the cluster state, and wait until the target has
 * that. Up to there the switchover can be cancelled without any change. switchover-stop.ts does the rest.
 */

import { markPauseUncertain } from '../lease/pause.js';
import { observe, ownLink, seenSince } from '../links/links.js';
import { unanswered } from '../links/local-cluster-state.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { RequestState } from '../model/effects.js';
import type { KeeperEvent } from '../model/events.js';
import type { Handover, Master } from '../model/master-state.js';
import { openRequest } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, type Observation, type OpenRequest, type Registry } from '../model/types.js';
import { isEstablished } from '../replication/established.js';
import { namesPools, pausePools, resumePools } from './pools.js';
import { streamOf } from './switchover-checks.js';
import { enterHandover } from './switchover-stop.js';
import {
  arePolled,
  evaluateRequest,
  isAtRest,
  isStreamOnItsWay,
  lateNodes,
  pollLateNodes,
  problemOf,
} from './switchover-target.js';

/** How long a request waits for other changes to end, and for the polls that it is judged by. */
const checkTimeoutMs = 10_000;
const voteSlackMs = 2000;
/** The search waits up to a minute for copies of slots. */
const lossesTimeoutMs = 90_000;
/** Added to the time limit of warming, for its report. */
const warmSlackMs = 1000;
/** A checkpoint of a large server takes minutes; it is no part of the outage. */
const checkpointTimeoutMs = 1_800_000;
const checkpointTries = 5;
/** Added to the deadline of PAUSE, after which the pools already paused are resumed. */
const pauseSlackMs = 10_000;
/** After this time the request is ended. RESUME is still retried on any PgBouncer that has not answered. */
const resumeTimeoutMs = 15_000;
/**
 * A target that does not get the cluster state naming it in this time will not get the remaining WAL soon.
 */
const reachTimeoutMs = 5000;
/**
 * Workers that see "handing-over" end sessions on this server. This wait lets them do so before the outage.
 * It is skipped while PgBouncer holds clients back.
 */
const partingMs = 100;

/** True while nothing else may be changed: the server is about to stop. */
export function decideHandover(k: Keeper, turn: Turn, m: Master, observation: Observation): boolean {
  // k.registry includes this worker's latest write, which the last observation may not show yet.
  const { registry } = k;
  const request = openRequest(registry);
  if (registry === null || registry.master !== k.settings.name) return false;
  if (m.handover === null) {
    if (request === null) return false;
    m.handover = newHandover(k, request);
    // The configuration files may have been edited since the last read.
    m.desiredSyncReadAt = Number.NEGATIVE_INFINITY;
    // A request from an earlier epoch may be an hour old, and nobody waits for it any more.
    if (request.state !== 'asked' || request.epoch < registry.epoch) {
      evaluateLeftover(k, turn, m.handover, request, registry);
      if (namesPools(k)) enter(k, m.handover, 'resume');
    }
  }
  const h = m.handover;
  // Somebody has ended the request in the table.
  if (request === null || request.id !== h.request) {
    if (k.poolsPaused !== null) resumePools(k, turn);
    m.handover = null;
    return false;
  }
  if (h.sent && isIdle(ownLink(k))) {
    if (h.phase === 'tell') h.sent = false;
    else if (h.phase === 'accept' || h.phase === 'mark') fail(k, turn, h, unanswered);
  }
  // The checkpoint begins in the turn that ends the warming.
  if (h.phase === 'warm') decideWarm(k, turn, h);
  switch (h.phase) {
    case 'check':
      decideCheck(k, turn, m, h, request, registry, observation);
      return false;
    case 'losses':
      if (due(k, turn, h.since + lossesTimeoutMs))
        fail(k, turn, h, 'the search for unlogged tables and slots did not finish in time');
      return false;
    case 'accept':
      if (!h.sent) h.sent = write(k, turn, h, 'running', `accepted by ${k.settings.name}`);
      return false;
    case 'warm':
      return false;
    case 'checkpoint':
      if (h.sent) {
        if (due(k, turn, h.since + checkpointTimeoutMs))
          fail(k, turn, h, 'the checkpoint did not finish in time');
        return false;
      }
      h.sent = true;
      turn.effects.push({ kind: 'checkpoint-own', timeoutMs: checkpointTimeoutMs });
      return false;
    case 'pause':
      decidePause(k, turn, m, h, registry);
      return false;
    case 'mark':
      return decideMark(k, turn, m, h, registry, observation);
    case 'reach':
      return decideReach(k, turn, h, registry, observation);
    case 'resume':
      decideResume(k, turn, m, h);
      return false;
    case 'tell':
      if (!h.sent && h.outcome !== null) h.sent = write(k, turn, h, h.outcome.state, h.outcome.reason);
      return false;
  }
}

function newHandover(k: Keeper, request: OpenRequest): Handover {
  const { id, target } = request;
  return {
    request: id,
    target,
    phase: 'check',
    since: k.now,
    sent: false,
    checkpoints: 0,
    helped: new Set(),
    lsn: null,
    outcome: null,
  };
}

function enter(k: Keeper, h: Handover, phase: Handover['phase']): void {
  h.phase = phase;
  h.since = k.now;
  h.sent = false;
}

function write(k: Keeper, turn: Turn, h: Handover, state: RequestState, reason: string): boolean {
  const { request: id, target } = h;
  const epoch = k.registry?.epoch ?? 0;
  return send(k, turn, ownLink(k), { kind: 'write-request', id, state, target, reason, epoch });
}

function end(k: Keeper, h: Handover, state: RequestState, reason: string): void {
  h.outcome = { state, reason };
  enter(k, h, k.poolsPaused === null ? 'tell' : 'resume');
}

function fail(k: Keeper, turn: Turn, h: Handover, why: string): void {
  note(k, turn, 'switchover-failed', { request: h.request, target: h.target ?? '-', why });
  end(k, h, 'failed', why);
}

/** Ends a request from before this worker started or became master. Clients may still be paused for it. */
function evaluateLeftover(
  k: Keeper,
  turn: Turn,
  h: Handover,
  request: OpenRequest,
  registry: Registry,
): void {
  const { name } = k.settings;
  if (request.state === 'handing-over' && request.target === name && registry.epoch > request.epoch) {
    note(k, turn, 'switchover-done', { request: request.id, target: name, epoch: registry.epoch });
    return end(k, h, 'done', `${name} is master of epoch ${registry.epoch}`);
  }
  const isMaster = `${name} is master of epoch ${registry.epoch}`;
  const why = {
    asked: `it was requested in epoch ${request.epoch}, and now ${isMaster}; request it again if you still want it`,
    running: `it was interrupted: ${isMaster}, and its worker was restarted meanwhile`,
    'handing-over': `${k.handoverTrouble ?? `${request.target} did not take over`}; ${isMaster}`,
  };
  k.handoverTrouble = null;
  fail(k, turn, h, why[request.state]);
}

function decideCheck(
  k: Keeper,
  turn: Turn,
  m: Master,
  h: Handover,
  request: OpenRequest,
  registry: Registry,
  observation: Observation,
): void {
  // A server that has just started grants its vote only after lease_ttl.
  const late = due(k, turn, h.since + Math.max(checkTimeoutMs, k.settings.leaseTtlMs + voteSlackMs));
  const verdict = evaluateRequest(k, turn, m, request, registry, observation, h.since, late);
  if (verdict.kind === 'wait') return;
  if (verdict.kind === 'refused') return refuse(k, turn, h, verdict.why);
  h.target = verdict.target;
  if (request.checksLosses !== true) return accept(k, turn, h);
  turn.effects.push({ kind: 'find-losses', request: h.request, target: verdict.target });
  enter(k, h, 'losses');
  due(k, turn, h.since + lossesTimeoutMs);
}

function refuse(k: Keeper, turn: Turn, h: Handover, why: string): void {
  note(k, turn, 'switchover-refused', { request: h.request, why });
  end(k, h, 'refused', why);
}

function accept(k: Keeper, turn: Turn, h: Handover): void {
  note(k, turn, 'switchover-started', { request: h.request, target: h.target ?? '-' });
  enter(k, h, 'accept');
}

/**
 * Lets the target read what this server has in memory, while clients go on working. The checkpoint comes
 * afterwards, so that it is fresh at the shutdown. The switchover goes on whatever the outcome.
 */
function decideWarm(k: Keeper, turn: Turn, h: Handover): void {
  const { request, target } = h;
  const timeoutMs = k.settings.warmMs ?? 0;
  if (target === null || timeoutMs === 0) return enter(k, h, 'checkpoint');
  if (!h.sent) turn.effects.push({ kind: 'warm-target', request, target, timeoutMs });
  h.sent = true;
  if (!due(k, turn, h.since + timeoutMs + warmSlackMs)) return;
  note(k, turn, 'target-not-warmed', { target, detail: 'warm_timeout has passed' });
  enter(k, h, 'checkpoint');
}

/**
 * Pauses PgBouncer. Clients wait from here on, so every other wait comes first. The request must be
 * established, so that any later master knows that it has to resume the pools.
 */
function decidePause(k: Keeper, turn: Turn, m: Master, h: Handover, registry: Registry): void {
  if (!namesPools(k)) return enter(k, h, 'mark');
  if (h.sent) {
    if (due(k, turn, h.since + k.settings.poolPauseMs + pauseSlackMs))
      fail(k, turn, h, 'PgBouncer: no answer to PAUSE');
    return;
  }
  if (!isAtRest(m, registry)) {
    if (due(k, turn, h.since + checkTimeoutMs))
      fail(k, turn, h, 'another change of the cluster state has not finished');
    return;
  }
  h.sent = true;
  pausePools(k, turn, h.request);
}

/** Waits for after_command first, because that may be what tells PgBouncer where the master is. */
function decideResume(k: Keeper, turn: Turn, m: Master, h: Handover): void {
  if (m.commandRuns) return;
  if (!h.sent) {
    h.sent = true;
    h.since = k.now;
    resumePools(k, turn);
  }
  if (due(k, turn, h.since + resumeTimeoutMs)) enter(k, h, 'tell');
}

/** The last chance to refuse: repeats all checks, then writes "handing-over" into the cluster state. */
function decideMark(
  k: Keeper,
  turn: Turn,
  m: Master,
  h: Handover,
  registry: Registry,
  observation: Observation,
): boolean {
  const { target } = h;
  if (target === null) return false;
  if (h.sent) return true;
  if (due(k, turn, h.since + checkTimeoutMs)) {
    fail(k, turn, h, 'another change of the cluster state has not finished');
    return false;
  }
  if (m.change !== null || m.pending !== null || !arePolled(k, turn, h.since, [target])) return false;
  if (!seenSince(ownLink(k), h.since)) {
    observe(k, turn, ownLink(k), 0);
    return false;
  }
  if (isStreamOnItsWay(k, turn, observation, [target], h.since)) return false;
  const problem = problemOf(k, registry, observation, target);
  if (problem !== null) {
    fail(k, turn, h, problem);
    return false;
  }
  h.sent = write(k, turn, h, 'handing-over', `${k.settings.name} is about to stop`);
  if (h.sent) markPauseUncertain(k);
  return true;
}

/** Stops the server once the target and a majority have "handing-over", so any election knows the target. */
function decideReach(
  k: Keeper,
  turn: Turn,
  h: Handover,
  registry: Registry,
  observation: Observation,
): boolean {
  const { lsn, target } = h;
  if (lsn === null || target === null) return false;
  const row = streamOf(observation, target);
  const reached = row?.flushLsn != null && row.flushLsn >= lsn && isEstablished(k, lsn, h.since, registry);
  const late = lateNodes(k, h.since, registry, target);
  pollLateNodes(k, turn, h, late);
  if (reached && late.length === 0) {
    if (k.poolsPaused === null && !due(k, turn, h.since + partingMs)) return true;
    note(k, turn, 'handing-over', {
      target,
      lag: Number(observation.received - (row?.flushLsn ?? observation.received)),
    });
    enterHandover(k, turn, target);
    return true;
  }
  if (due(k, turn, h.since + reachTimeoutMs)) {
    const who = reached ? late.join(', ') : target;
    const why = reached ? '; an apply delay, a replay pause or a long query is blocking its replay' : '';
    const missed = `did not ${reached ? 'replay' : 'receive'} the switchover request`;
    fail(k, turn, h, `${who} ${missed} within ${reachTimeoutMs} ms${why}`);
    return false;
  }
  if (isIdle(ownLink(k)))
    send(k, turn, ownLink(k), { kind: 'observe', wait: { kind: 'flushed', lsn, count: 1 } });
  return true;
}

export function ingestHandover(
  k: Keeper,
  turn: Turn,
  m: Master,
  event: KeeperEvent,
  arrived: Arrived | null,
): void {
  const h = m.handover;
  if (h === null) return;
  if (event.kind === 'losses-found' && h.phase === 'losses' && event.request === h.request)
    return event.refusal === null ? accept(k, turn, h) : refuse(k, turn, h, event.refusal);
  if (event.kind === 'target-warmed' && h.phase === 'warm' && event.request === h.request) {
    const facts = { target: h.target ?? '-', detail: event.detail };
    note(k, turn, event.ok ? 'target-warmed' : 'target-not-warmed', facts);
    enter(k, h, 'checkpoint');
  }
  if (event.kind === 'own-checkpoint' && h.phase === 'checkpoint') {
    if (!event.ok) return fail(k, turn, h, `the checkpoint failed: ${event.detail}`);
    // The shutdown checkpoint writes what has changed since this one. After a long one that is too much, so
    // repeat.
    const tookMs = k.now - h.since;
    h.checkpoints += 1;
    const isLast = h.checkpoints >= checkpointTries;
    const bearableMs = k.settings.shutdownTimeoutMs / 2;
    const shortMs = Math.min(bearableMs, failoverTimeMs(k.settings) / 4);
    if (tookMs <= (isLast ? bearableMs : shortMs)) return enter(k, h, 'pause');
    if (!isLast) return enter(k, h, 'checkpoint');
    fail(
      k,
      turn,
      h,
      `${checkpointTries} checkpoints in a row were slow, the last took ${Math.round(tookMs)} ms; the shutdown would take as long, which is more than half of shutdown_timeout`,
    );
  }
  if (event.kind === 'pools-paused' && h.phase === 'pause' && h.sent) {
    if (!event.ok) return fail(k, turn, h, event.detail);
    note(k, turn, 'pools-paused', { tookMs: Math.round(k.now - h.since) });
    enter(k, h, 'mark');
  }
  if (event.kind === 'pools-resumed' && h.phase === 'resume' && h.sent) enter(k, h, 'tell');
  if (arrived === null || arrived.voter !== k.settings.name || arrived.command.kind !== 'write-request')
    return;
  if (arrived.answer.kind === 'busy') {
    k.pausedAt = null;
    h.sent = false;
    return;
  }
  if (arrived.answer.kind !== 'written') return;
  if (h.phase === 'accept') enter(k, h, 'warm');
  else if (h.phase === 'mark') {
    enter(k, h, 'reach');
    h.lsn = arrived.answer.lsn;
  } else if (h.phase === 'tell') m.handover = null;
}
