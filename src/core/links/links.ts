/**
 * The worker's sessions, one to every voter. They stay open so that a server with no free connections cannot
 * lock the worker out. This file decides when to connect, when to poll, and what counts as a sign of life. It
 * has no role logic.
 */

import { foreignReason, isForeignOn, witnessKeyOf } from '../history/foreign-server.js';
import { hasUnrecordedPromotion } from '../history/ranking.js';
import type { Awaited } from '../model/effects.js';
import type { KeeperEvent } from '../model/events.js';
import { newLink } from '../model/new-keeper.js';
import { isReplica, replicaAsServer, replicaNamed } from '../model/replicas.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import {
  isDrill,
  isSignOfLife,
  isStopping,
  type LinkFailure,
  loginTimeoutMs,
  type Observation,
  pollTimeoutMs,
  type Registry,
  type Voter,
} from '../model/types.js';
import { ingestLateAnswer, pollPauseMs, stretched } from './patience.js';
import { ingestRenewal } from './renewal.js';
import { adopt, followTrace, lastSeenOf, noteMaster, noteOwnWorker } from './signs-of-life.js';
import { due, isIdle, note, send, type Turn, wake } from './turn.js';

export function linkOf(k: Keeper, name: string): Link | undefined {
  return k.links.get(name);
}

export function ownLink(k: Keeper): Link {
  return k.own;
}

export function masterLink(k: Keeper): Link | undefined {
  const master = k.registry?.master;
  return master === null || master === undefined ? undefined : k.links.get(master);
}

/** The master to rejoin: another node that was seen writable in the newest epoch. */
export function livingMaster(k: Keeper): Link | undefined {
  const link = masterLink(k);
  if (
    link === undefined ||
    link.voter === k.settings.name ||
    link.session !== 'open' ||
    link.observation === null
  )
    return undefined;
  const { inRecovery, registry } = link.observation;
  const usable =
    !inRecovery && registry?.epoch === k.registry?.epoch && !hasUnrecordedPromotion(link.observation);
  return usable ? link : undefined;
}

/** Voters in force. */
export function votersOf(k: Keeper): readonly Voter[] {
  return k.registry?.voters ?? [];
}

/** Cached for each cluster state, which is immutable, because every step asks many times. */
const everybodyOf = new WeakMap<Registry, ReadonlyMap<string, Voter>>();

/** Every server that this worker connects to: the voters, and registered nodes that do not vote yet. */
export function allServers(registry: Registry | null): ReadonlyMap<string, Voter> {
  const known = registry === null ? undefined : everybodyOf.get(registry);
  if (known !== undefined) return known;
  const all = new Map<string, Voter>();
  for (const voter of registry?.voters ?? []) all.set(voter.name, voter);
  for (const node of registry?.nodes ?? []) if (!all.has(node.name)) all.set(node.name, node);
  if (registry !== null) everybodyOf.set(registry, all);
  return all;
}

export function voterNamed(k: Keeper, name: string): Voter | undefined {
  return allServers(k.registry).get(name);
}

/** A voter, a registered node or a replica. */
export function serverNamed(k: Keeper, name: string): Voter | undefined {
  return voterNamed(k, name) ?? replicaAsServer(k.registry, name);
}

/** A replica needs only the master, its upstream, and the server that it asks for a newer master. */
function serversToLink(k: Keeper): ReadonlyMap<string, Voter> {
  const { registry, settings, search } = k;
  if (!isReplica(k)) return allServers(registry);
  const names = [
    settings.name,
    registry?.master,
    replicaNamed(registry, settings.name)?.upstream,
    search?.asked,
  ];
  const servers = names.flatMap((name) => serverNamed(k, name ?? '') ?? []);
  return new Map(servers.map((server) => [server.name, server]));
}

/** Opens links to new voters and drops those to removed ones. The link to the local server always stays. */
export function matchLinks(k: Keeper, turn: Turn): void {
  if (k.linksMatch === k.registry) return;
  k.linksMatch = k.registry;
  const all = serversToLink(k);
  for (const voter of all.values()) {
    let link = k.links.get(voter.name);
    if (link === undefined) {
      link = newLink(voter.name, k.now);
      k.links.set(voter.name, link);
    }
    const own = voter.name === k.settings.name;
    const witness = witnessKeyOf(k.registry, voter);
    const isOther = link.witness?.token !== witness?.token;
    if (link.database !== voter.database || isOther || (!own && link.conninfo !== voter.conninfo)) {
      const wasKnown = link.database !== null;
      link.database = voter.database;
      link.witness = witness;
      if (isOther) link.observation = null;
      if (!own) link.conninfo = voter.conninfo;
      if (wasKnown || own) endSession(k, turn, link);
    }
  }
  for (const link of k.links.values()) {
    if (link.voter === k.settings.name || all.has(link.voter)) continue;
    endSession(k, turn, link);
    k.links.delete(link.voter);
  }
}

/** Ends a session from this side; its vote is gone with it. */
export function endSession(k: Keeper, turn: Turn, link: Link): void {
  if (link.session === 'none') return;
  turn.effects.push({ kind: 'close', voter: link.voter });
  // A new attempt number lets late events of the old session be ignored.
  link.attempt += 1;
  link.session = 'none';
  link.busy = null;
  link.vote = null;
  link.lastHeldAt = Number.NEGATIVE_INFINITY;
  link.retryAt = k.now;
}

/**
 * The pause between connection attempts. It is short if the server answers at once. It is longer if the
 * server is silent, or is shutting down and would have to wait for each new backend.
 */
function retryPauseMs(k: Keeper, link: Link): number {
  const { keepaliveTimeMs } = k.settings;
  if (link.failure === 'foreign') return keepaliveTimeMs;
  if (isStopping(link.failure)) return Math.min(250, keepaliveTimeMs / 4);
  // A dying server may reset one more connection before it refuses. Retry soon, since fast failover waits for
  // that refusal.
  if (link.failure === 'cut' && k.now - link.cutAt < 1000) return 10;
  if (link.failure === 'timeout' || link.failure === 'unreachable') return Math.min(500, keepaliveTimeMs / 4);
  const isUrgent = k.role.kind === 'electing' || (k.role.kind === 'standby' && k.role.suspicion !== null);
  return Math.min(250, keepaliveTimeMs / 4, isUrgent ? Math.max(20, (k.now - link.cutAt) / 5) : 250);
}

export function openLinks(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) {
    if (link.session === 'opening' && due(k, turn, link.openingSince + openingTimeoutMs(k)))
      giveUpOpening(k, turn, link);
    if (link.session !== 'none') continue;
    if (!due(k, turn, link.retryAt)) continue;
    link.session = 'opening';
    link.attempt += 1;
    link.openingSince = k.now;
    const { voter, conninfo, database, attempt, witness } = link;
    turn.effects.push({
      kind: 'open',
      voter,
      conninfo: voter === k.settings.name ? null : conninfo,
      database,
      attempt,
      witness,
    });
  }
}

/** Longer than any connection attempt should take. Each stage of an attempt has its own deadline. */
function openingTimeoutMs(k: Keeper): number {
  return loginTimeoutMs(k.settings) + pollTimeoutMs(k.settings) + 1000;
}

function giveUpOpening(k: Keeper, turn: Turn, link: Link): void {
  const { voter, attempt } = link;
  turn.effects.push({ kind: 'close', voter });
  lost(k, turn, link, {
    kind: 'session-lost',
    voter,
    attempt,
    failure: 'timeout',
    detail: 'the connection attempt timed out',
  });
  link.attempt += 1;
}

/**
 * Marks the sessions whose poll is overdue. Only a wake-up does so, because that comes after the sockets have been
 * read. At any other event, the answer may just be waiting for this worker.
 */
export function markLateLinks(k: Keeper, turn: Turn, event: KeeperEvent): void {
  for (const link of k.links.values()) {
    const lateAt = link.session === 'open' ? link.busy?.lateAt : undefined;
    if (lateAt === undefined) continue;
    if (event.kind === 'wake' && k.now >= lateAt) link.session = 'late';
    else wake(k, turn, lateAt);
  }
}

export function isConnected(link: Link | undefined): boolean {
  return link?.session === 'open' || link?.session === 'late';
}

/** Polls a server when the last poll is `everyMs` old. */
export function observe(k: Keeper, turn: Turn, link: Link, everyMs: number, wait?: Awaited): void {
  if (link.session !== 'open' || !due(k, turn, link.observedAt + everyMs)) return;
  const isUrgent = link.vote !== null && everyMs === 0;
  if (!isUrgent && !due(k, turn, link.observationDoneAt + pollPauseMs(k))) return;
  if (isIdle(link)) send(k, turn, link, wait === undefined ? { kind: 'observe' } : { kind: 'observe', wait });
}

/** Whether an election waits for this session: it is open, and no command has been stuck on it for long. */
export function isAwaited(k: Keeper, turn: Turn, link: Link | undefined): boolean {
  if (link?.session !== 'open') return false;
  return link.busy === null || !due(k, turn, link.busy.sentAt + stretched(k, pollTimeoutMs(k.settings)));
}

/** Whether the session is open and its observation comes from a poll sent at or after `since`. */
export function seenSince(link: Link, since: number): boolean {
  return link.session === 'open' && link.observation !== null && link.observedAt >= since;
}

/**
 * The poll interval. It keeps the last answered poll younger than keepalive_time, and is short enough to give
 * a notice in time (lease/notice.ts).
 */
export function heartbeatMs({ settings }: Keeper): number {
  const { keepaliveTimeMs: timeMs, leaseTtlMs } = settings;
  return Math.min(leaseTtlMs * 0.4, Math.max(timeMs - pollTimeoutMs(settings), timeMs / 2));
}

function signOfLife(link: Link, at: number): void {
  link.lastAlive = Math.max(link.lastAlive, at);
  link.misses = 0;
}

/** How long a server that is starting up or shutting down counts as alive. */
function graceMs({ settings }: Keeper, { failure }: Link): number {
  return Math.max(settings.startupGraceMs, isStopping(failure) ? settings.shutdownTimeoutMs : 0);
}

function lost(
  k: Keeper,
  turn: Turn,
  link: Link,
  event: Extract<KeeperEvent, { kind: 'session-lost' }>,
): void {
  const wasOpen = isConnected(link);
  const wasLate = link.session === 'late';
  const before = link.failure;
  if (wasOpen) link.lastHeldAt = link.vote?.renewedAt ?? Number.NEGATIVE_INFINITY;
  link.session = 'none';
  link.busy = null;
  link.vote = null;
  // PostgreSQL distinguishes "starting up" from "shutting down" only in its message, which may be translated.
  const isShuttingDown = event.failure === 'starting-up' && isStopping(before);
  link.failure = isShuttingDown ? 'shutting-down' : event.failure;
  link.detail = event.detail;
  link.failedAt = k.now;
  link.unacceptedSince = event.isUnaccepted === true ? (link.unacceptedSince ?? link.openingSince) : null;
  if (wasOpen) {
    link.cut = event.failure;
    link.cutAt = k.now;
  }
  // The first attempt after a cut comes at once: its refusal is the evidence a fast failover needs.
  const isOwn = link.voter === k.settings.name;
  const atOnce = wasOpen && event.failure !== 'timeout' && (isOwn || !isStopping(event.failure));
  link.retryAt = atOnce ? k.now : k.now + stretched(k, retryPauseMs(k, link));
  const starting = event.failure === 'starting-up' || event.failure === 'shutting-down';
  if (!starting) link.startingSince = null;
  else link.startingSince ??= k.now;
  if (
    isSignOfLife(event.failure) &&
    (link.startingSince === null || k.now - link.startingSince < graceMs(k, link))
  ) {
    signOfLife(link, k.now);
  } else {
    link.misses += 1;
  }
  if (wasOpen && before === null && link.voter !== k.settings.name) {
    // The guard kills a stalled master. pgkeeper.history must see the silence before that cut, or it shows a crash.
    const failure = wasLate && event.failure === 'cut' ? 'timeout' : event.failure;
    note(k, turn, 'node-lost', { voter: link.voter, failure, detail: event.detail, ...lastSeenOf(k, link) });
  } else noteFailure(k, turn, link, event.failure);
}

/** Logs a failure whose cause is in its detail (a password, a certificate, a full lock table), once for each cause. */
function noteFailure(k: Keeper, turn: Turn, link: Link, failure: LinkFailure): void {
  if ((failure !== 'speaks' && failure !== 'unreachable') || link.loggedFailure === link.detail) return;
  link.loggedFailure = link.detail;
  note(k, turn, 'cannot-connect', { voter: link.voter, detail: link.detail });
}

function leaveForeign(k: Keeper, turn: Turn, link: Link, observation: Observation): void {
  const { code, details } = foreignReason(link.voter, link.witness !== null, observation);
  const key = JSON.stringify(details);
  if (link.loggedForeign !== key) note(k, turn, code, details);
  link.loggedForeign = key;
  endSession(k, turn, link);
  link.failure = 'foreign';
  link.observation = null;
  link.retryAt = k.now + retryPauseMs(k, link);
}

/** Otherwise all statements of a promotion would have to fit into one lease_ttl. */
function renewByStatement(k: Keeper, id: number, sentAt: number): void {
  const { busy } = k.own;
  // A suspension of the host has voided the times of the command in flight (`expireVotes`).
  if (busy?.id === id && Number.isFinite(busy.sentAt)) ingestRenewal(k, k.own, sentAt);
}

/** Handles session events. If the event is an answer, returns it for the role to process. */
export function ingestLink(k: Keeper, turn: Turn, event: KeeperEvent): Arrived | null {
  if (event.kind === 'statement-answered') renewByStatement(k, event.id, event.sentAt);
  if (event.kind !== 'session-opened' && event.kind !== 'session-lost' && event.kind !== 'answer')
    return null;
  const link = k.links.get(event.voter);
  if (link === undefined) return null;
  if (event.kind === 'session-opened') {
    if (event.attempt !== link.attempt) return null;
    const wasLost = link.failure !== null && link.observation !== null;
    // The first attempt after the cut succeeded, so the server was not down. Another worker may have held its
    // vote in between.
    if (link.failedAt === link.cutAt) link.lastHeldAt = Number.NEGATIVE_INFINITY;
    link.session = 'open';
    link.openedAt = k.now;
    link.unacceptedSince = null;
    link.resigned = false;
    link.handedOver = undefined;
    link.notice = null;
    link.trace = null;
    link.underNoticeSince = null;
    link.failure = null;
    link.loggedFailure = null;
    link.startingSince = null;
    link.observedAt = Number.NEGATIVE_INFINITY;
    signOfLife(link, link.openingSince);
    if (wasLost && link.voter !== k.settings.name) note(k, turn, 'node-back', { voter: link.voter });
    return null;
  }
  if (event.kind === 'session-lost') {
    if (event.attempt === link.attempt) lost(k, turn, link, event);
    return null;
  }
  if (link.busy === null || link.busy.id !== event.id) return null;
  const { command, sentAt } = link.busy;
  link.busy = null;
  link.session = 'open';
  signOfLife(link, sentAt);
  ingestLateAnswer(k, { command, sentAt });
  ingestRenewal(k, link, sentAt, event.underNotice);
  if (event.answer.kind === 'observed') {
    const { observation } = event.answer;
    const voter = serverNamed(k, link.voter);
    if (k.registry !== null && voter !== undefined && isForeignOn(link, k.registry, voter, observation)) {
      leaveForeign(k, turn, link, observation);
      return null;
    }
    link.loggedForeign = null;
    link.observation = observation;
    // Forget this worker's ballot if it is gone, or may have been gone during a gap in the polls. If that
    // epoch shows up again, it belongs to another candidate.
    const isAfterGap = k.now - link.observationDoneAt > 0.6 * k.settings.leaseTtlMs;
    if (observation.ballot !== link.foughtFor || isAfterGap) link.foughtFor = 0;
    link.observedAt = sentAt;
    link.observationDoneAt = k.now;
    // A replica joins a drill only by replaying it.
    const isApart = isDrill(observation.registry) && !isDrill(k.registry) && link !== k.own;
    if (observation.registry !== null && !isApart) adopt(k, observation.registry);
    followTrace(k, link, observation);
    noteOwnWorker(link, observation);
    noteMaster(k, link.voter, observation, sentAt);
  }
  // A heartbeat at rest. A server cannot return to recovery while a session lasts.
  if (
    command.kind === 'renew' &&
    link.vote === null &&
    link.observation !== null &&
    seenSince(link, link.openedAt)
  )
    noteMaster(k, link.voter, link.observation, sentAt);
  // set-names is answered only once the session shows the new value. Update the older observation, or the
  // value would be set again and again.
  const names = command.kind === 'set-names' && event.answer.kind !== 'busy' ? command.names : null;
  if (names !== null && link.observation !== null) link.observation = { ...link.observation, names };
  if (event.answer.kind === 'written') adopt(k, event.answer.registry);
  return { voter: event.voter, command, sentAt, answer: event.answer };
}
