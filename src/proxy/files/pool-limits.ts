/**
 * The limits of a pool. They never change with the load. Pure.
 *
 * PgBouncer cannot limit the sum of its sessions, so HAProxy does, at an address that only the pool uses. Further logins
 * wait there, and are admitted in order. PgBouncer has one login under way for each pair of database and role, so the
 * pairs take turns. Its own limits for a database or a role would always favour the first pair of the alphabet.
 */
import { createHash } from 'node:crypto';
import { waitMsOf } from './haproxy-cfg.js';

/** The pool's sessions and its lookups of passwords must fit into the 4000 connections of the write port. */
const maxSessions = 3600;

/** The connections that the workers keep on the master. */
export const ofWorkers = { perNode: 4, more: 2 };

/** The pools leave a tenth to the write port, and each keeps one session for its lookups of passwords. */
export const poolShare = { tenths: 9, lookups: 1, min: 2 };

export function sessionsPerPool({ available }: { readonly available: number }, pools: number): number {
  const { tenths, lookups, min } = poolShare;
  return Math.min(maxSessions, Math.max(min, Math.floor((tenths * available) / (10 * pools)) - lookups));
}

/** One application leaves these free, for its cancel requests and for the first session of another application. */
const spareOf = (sessions: number): number => (sessions < 8 ? 1 : 2);

/** A manual pool gets more than its `share` if the operator's own `settings` ask for that. */
export function sessionsFor(share: number, settings: ReadonlyMap<string, string>): number {
  const wishes = ['default_pool_size', 'max_db_connections'].map((name) => Number(settings.get(name)) || 0);
  const most = Math.max(...wishes);
  return Math.max(share, most + spareOf(most));
}

/** The address at which a managed pool, or one in a container, reaches the write port. */
export const poolEntryHost = '127.0.64.32';

/** Manual proxies may share a host and a port, and two HAProxies on one address would share its connections. */
export function entryHostFor(bind: string | null): string {
  if (bind === null) return poolEntryHost;
  const [a = 0, b = 0, c = 0] = createHash('sha256').update(bind).digest();
  return `127.${128 + (a % 127)}.${b}.${c}`;
}

/** Further connections wait in the kernel's queue. */
export const entryBind = (host: string, port: number, sessions: number | string): string =>
  `bind ${host}:${port} maxconn ${sessions} backlog 1024`;

/** For the `lines` of haproxy.cfg. */
export const entryLine = (host: string, port: number, sessions: number): string =>
  `write: ${entryBind(host, port, sessions)}`;

/** For the section [pgbouncer]. `checksum` is that of a managed pool's files. */
export function limitLines(sessions: number, failoverMs: number, checksum = ''): string {
  const waitSeconds = Math.max(120, Math.ceil((2 * waitMsOf(failoverMs)) / 1000));
  return `; HAProxy admits ${sessions} sessions of this pool, and further logins wait there. One application may use nearly all.
default_pool_size = ${sessions - spareOf(sessions)}
; Only the end of a session admits a waiting login. So idle sessions end at once, and busy ones take turns.
server_idle_timeout = 1
server_lifetime = 10
; A login or a cancel request may wait for a free session as long as a query does.
server_connect_timeout = ${waitSeconds}
client_login_timeout = ${waitSeconds}
cancel_wait_timeout = ${waitSeconds}
; pgkeeper reads this comment from the running pool.
server_check_query = ${`select 1 -- ${sessions} sessions ${checksum}`.trim()}
`;
}

/** The sessions that HAProxy admits, by the `settings` of a running PgBouncer or of its file. Null if they do not say. */
export function sessionLimitIn(settings: ReadonlyMap<string, string>): number | null {
  const sessions = /-- (\d+) sessions/.exec(settings.get('server_check_query') ?? '')?.[1];
  return sessions === undefined ? null : Number(sessions);
}

/** Logins that wait in the queue, lookups of passwords, cancel requests, listeners and logs. */
const otherFiles = 100;

/** The files that a PgBouncer with these `settings` must be able to open. It never raises its own limit, and hangs at it. */
export function openFilesFor(settings: ReadonlyMap<string, string>): number {
  const numberOf = (name: string): number => Number(settings.get(name)) || 0;
  return (
    numberOf('max_client_conn') + (sessionLimitIn(settings) ?? numberOf('default_pool_size')) + otherFiles
  );
}
