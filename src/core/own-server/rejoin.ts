/** Rejoins the local server to the master's history, retries with growing pauses, and reports lost WAL. */

import { followConninfo } from '../detection/following.js';
import { watchWithoutServer } from '../detection/polling.js';
import { replicationConninfo } from '../detection/replication-host.js';
import { ballotText } from '../history/ballot.js';
import { linkOf, livingMaster, ownLink, serverNamed, voterNamed } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { RejoinMode } from '../model/effects.js';
import type { KeeperEvent, LostWal, Rebuild } from '../model/events.js';
import type { ReasonRecord } from '../model/reasons.js';
import type { Keeper, Link, Role } from '../model/state.js';
import { isOnThisHistory } from '../model/types.js';

type Rejoining = Extract<Role, { kind: 'rejoining' }>;

const longestPauseMs = 60_000;

/** 1, 2, 4 ... s, one minute at most. */
export function backoffMs(tries: number): number {
  return Math.min(longestPauseMs, 1000 * 2 ** Math.min(tries, 6));
}

/** After this worker has started the server, forgets the old observation and reconnects at once. */
export function restartPolling(k: Keeper): void {
  const link = ownLink(k);
  link.failure = null;
  link.observation = null;
  if (link.session === 'none') link.retryAt = k.now;
  k.role = { kind: 'starting', asStandby: true };
}

/** Starts a rewind or copy of the local server from the master. */
export function enterRejoin(k: Keeper, turn: Turn, source: Link, mode: RejoinMode, why: string): void {
  const master = voterNamed(k, source.voter);
  const self = serverNamed(k, k.settings.name);
  const ours = ownLink(k).observation;
  if (master === undefined || self === undefined) return;
  // Keep a ballot above the master's epoch: it records an election in which this node took part.
  const ballot = Math.max(k.registry?.epoch ?? 0, ours === null ? 0 : ours.ballot);
  const follow = followConninfo(
    self,
    ours?.primaryConninfo ?? '',
    master,
    ballotText(ballot),
    source.observation?.primaryConninfo ?? '',
  );
  // A standby that only lacks WAL has intact data, and the master may die before the copy is complete. So
  // those data may be deleted first only if another standby streams.
  const mayEmpty = mode !== 'copy-missing-wal' || hasOtherStandby(k, source);
  beginRejoin(
    k,
    turn,
    { master: source.voter, source: replicationConninfo(master), mode, follow, mayEmpty },
    why,
  );
}

function beginRejoin(
  k: Keeper,
  turn: Turn,
  { master, source, mode, follow, mayEmpty }: Omit<Rebuild, 'epoch'>,
  why: string,
): void {
  note(k, turn, 'rejoin-started', { master, why, mode });
  k.role = {
    kind: 'rejoining',
    since: k.now,
    source: master,
    pausedUntil: Number.POSITIVE_INFINITY,
    tries: k.rejoinTries,
  };
  turn.effects.push({ kind: 'rejoin-server', source, mode, follow, mayEmpty });
}

/** False while the local server may be a master, and while this worker elects, starts, fences or copies it. */
export function mayRebuild(k: Keeper, { epoch }: Rebuild): boolean {
  const { role } = k;
  if ((k.registry?.epoch ?? 0) > epoch) return false;
  switch (role.kind) {
    case 'standby':
      return role.suspicion === null;
    case 'replica':
      return true;
    case 'starting':
      return role.wasMaster !== true && ownLink(k).failure === 'speaks';
    case 'down':
      return ['crashed', 'retired', ...(role.wasMaster ? [] : ['stopped-clean', 'unknown'])].includes(
        role.server,
      );
    case 'rejoining':
      return Number.isFinite(role.pausedUntil);
    default:
      return false;
  }
}

export function ingestRebuild(k: Keeper, turn: Turn, rebuild: Rebuild): void {
  if (mayRebuild(k, rebuild)) beginRejoin(k, turn, rebuild, 'an operator has requested a fresh copy');
}

function hasOtherStandby(k: Keeper, { observation }: Link): boolean {
  return (observation?.replication ?? []).some(
    (row) => isOnThisHistory(row) && row.name !== k.settings.name && voterNamed(k, row.name)?.kind === 'node',
  );
}

export function ingestRejoin(k: Keeper, turn: Turn, role: Rejoining, event: KeeperEvent): void {
  if (event.kind !== 'server-rejoined') return;
  noteLost(k, turn, event);
  if (event.ok) {
    // The count is reset only when the standby streams, so a rejoin that changes nothing is not repeated
    // endlessly.
    k.rejoinTries += 1;
    note(k, turn, 'rejoined', { tookMs: Math.round(k.now - role.since), detail: event.detail });
    restartPolling(k);
    return;
  }
  if (event.isRefused === true) {
    k.isRejoinRefused = true;
    role.pausedUntil = k.now;
    note(k, turn, 'rejoin-refused', { detail: event.detail });
    return;
  }
  k.rejoinTries += 1;
  const retryMs = backoffMs(k.rejoinTries);
  role.pausedUntil = k.now + retryMs;
  note(k, turn, 'rejoin-failed', { detail: event.detail, retryMs });
}

function noteLost(k: Keeper, turn: Turn, { lost }: Extract<KeeperEvent, { kind: 'server-rejoined' }>): void {
  if (!lost) return;
  const { code, details } = lostWalEvent(lost);
  note(k, turn, code, details);
}

/** The event that reports the WAL that only this server had. */
export function lostWalEvent({
  from,
  to,
  commits,
  folder,
  why,
}: LostWal): Pick<ReasonRecord, 'code' | 'details'> {
  const part = { from, to, commits: commits ?? 'unknown', why };
  return folder === null
    ? { code: 'wal-thrown-away', details: part }
    : { code: 'wal-set-aside', details: { ...part, folder } };
}

/** True if another master has appeared or the source has come back, so that the next try may well succeed. */
function hasNewSource(k: Keeper, role: Rejoining): boolean {
  const master = livingMaster(k);
  const failedAt = role.pausedUntil - backoffMs(k.rejoinTries);
  return master !== undefined && (master.voter !== role.source || master.openedAt > failedAt);
}

/** After a failed rejoin and its pause, starts over from the present state of the server. */
export function decideRejoin(k: Keeper, turn: Turn, role: Rejoining): void {
  watchWithoutServer(k, turn);
  if (!Number.isFinite(role.pausedUntil)) return;
  if (!hasNewSource(k, role) && !due(k, turn, role.pausedUntil)) return;
  if (linkOf(k, k.settings.name)?.session === 'open') k.role = { kind: 'starting' };
  else k.role = { kind: 'down', wasMaster: false, since: k.now, server: 'crashed', retryAt: k.now, tries: 0 };
}
