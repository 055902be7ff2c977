/** Reads from PgBouncer's admin console, which accepts only its own commands. */

import type pg from 'pg';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { oneLine } from '../../text/one-line.js';
import { openClient, queryWithTimeout, withClient } from '../client/connect.js';
import { classifyFailure, NoPasswordError } from '../client/failure.js';

const connectTimeoutMs = 2000;
/** A healthy PgBouncer answers every command except PAUSE at once. */
export const commandTimeoutMs = 2000;
/** One message for both cases: a pause by an operator looks the same as one by a worker that has died. */
export const pausedAlready = 'it is paused already; RESUME it first';

export function openConsole(conninfo: string, applicationName: string): Promise<pg.Client> {
  return openClient(conninfo, { applicationName, connectTimeoutMs, adminConsole: true });
}

export function withConsole<T>(
  conninfo: string,
  applicationName: string,
  work: (client: pg.Client) => Promise<T>,
): Promise<T> {
  return withClient(conninfo, { applicationName, connectTimeoutMs, adminConsole: true }, work);
}

/**
 * Returns why this PgBouncer cannot be paused, or null if it can. Changes nothing there. The workers call it regularly,
 * and PgBouncer logs every failed command, so a healthy one gets none.
 */
export async function examineConsole(conninfo: string, applicationName: string): Promise<string | null> {
  const problem = await withConsole(conninfo, applicationName, async (client) => {
    const { rows } = await queryWithTimeout(client, 'SHOW VERSION', [], commandTimeoutMs);
    const version = JSON.stringify(rows);
    if (!version.includes('PgBouncer')) return 'that is not PgBouncer';
    if (!(await isListedAdmin(client)) && !(await mayCommand(client)))
      return 'the user is not among its admin_users';
    return hasShowState(version) && (await isPaused(client)) ? pausedAlready : null;
  }).catch(consoleText);
  return problem === null ? null : `PgBouncer ${formatHostPort(conninfo)}: ${problem}`;
}

/** The host and port of each database that this PgBouncer knows. None if it does not answer. */
export async function targetsOfConsole(
  conninfo: string,
): Promise<readonly { readonly host: string; readonly port: number }[]> {
  return (await show<{ host: string | null; port: number }>(conninfo, 'DATABASES')).flatMap(
    ({ host, port }) => (host ? [{ host, port }] : []),
  );
}

export const noConsolePassword =
  'it asks for a password and none is given; add one for database pgbouncer to ~/.pgpass of the user the worker runs as';

/** Says where the password of a console belongs, if none was given. */
export function consoleText(error: unknown): string {
  return error instanceof NoPasswordError ? noConsolePassword : maskedMessageOf(error);
}

async function isListedAdmin(client: pg.Client): Promise<boolean> {
  const { rows } = await queryWithTimeout(client, 'SHOW CONFIG', [], commandTimeoutMs);
  const admins: string = rows.find(({ key }) => key === 'admin_users')?.value ?? '';
  return admins.split(/[\s,]+/).includes(client.user ?? '');
}

/**
 * Tests for admin rights by setting a parameter that does not exist. Only a user without those rights gets
 * the "admin access" error. The user pgbouncer can have them on the Unix socket, without being listed.
 */
async function mayCommand(client: pg.Client): Promise<boolean> {
  try {
    await queryWithTimeout(client, `SET pgkeeper_probe = '1'`, [], commandTimeoutMs);
  } catch (error) {
    return !/admin access/i.test(maskedMessageOf(error));
  }
  return true;
}

/** Before PgBouncer 1.19, only a PAUSE reveals an existing pause. */
function hasShowState(version: string): boolean {
  const [, minor] = /PgBouncer 1\.(\d+)/.exec(version) ?? [];
  return minor === undefined || Number(minor) >= 19;
}

async function isPaused(client: pg.Client): Promise<boolean> {
  const { rows } = await queryWithTimeout(client, 'SHOW STATE', [], commandTimeoutMs);
  return (rows as { key: string; value: string }[]).some(
    ({ key, value }) => key !== 'active' && value === 'yes',
  );
}

/** True if nothing listens at its address. A PgBouncer that does not run has no clients. */
export function isStopped(conninfo: string): Promise<boolean> {
  return withConsole(conninfo, 'pgkeeper', async () => false).catch(
    (error: unknown) => classifyFailure(error).kind === 'refused',
  );
}

/** No rows if it does not answer. */
export async function show<Row>(conninfo: string, what: string): Promise<readonly Row[]> {
  const read = (client: pg.Client): Promise<pg.QueryResult> =>
    queryWithTimeout(client, `SHOW ${what}`, [], commandTimeoutMs);
  return (await withConsole(conninfo, 'pgkeeper', read).catch(() => ({ rows: [] }))).rows;
}

/** The settings that PgBouncer runs with. Empty if it does not answer. */
export async function readConsoleSettings(conninfo: string): Promise<ReadonlyMap<string, string>> {
  const rows = await show<{ key: string; value: string | null }>(conninfo, 'CONFIG');
  return new Map(rows.map(({ key, value }) => [key, value ?? '']));
}

/** `mode` is the value of client_tls_sslmode or server_tls_sslmode. */
export const requiresTlsIn = (mode: string): boolean => /^(require|verify)/.test(mode);

/** Names the oldest transactions that this PgBouncer's clients have open on the server `master`, or returns ''. */
export async function oldTransactions(conninfo: string, master: string, minAgeMs: number): Promise<string> {
  const sessions = await show<{ state: string; remote_pid: number }>(conninfo, 'SERVERS');
  const pids = sessions.filter(({ state }) => state === 'active').map(({ remote_pid }) => remote_pid);
  if (pids.length === 0) return '';
  // A failed transaction has no xact_start.
  const sql = `select format('pid %s, role %I, %s s old, %s', pid, usename, extract(epoch from age)::int, state) as text
    from pg_stat_activity, lateral (select now() - coalesce(xact_start, state_change) as age) a
    where pid = any($1::int[]) and state <> 'idle' and age >= $2::int * interval '1 ms' order by age desc limit 3`;
  const { rows } = await withClient(
    master,
    { applicationName: 'pgkeeper pools', connectTimeoutMs },
    (client) => queryWithTimeout(client, sql, [pids, Math.round(minAgeMs)], commandTimeoutMs),
  ).catch(() => ({ rows: [] }));
  return oneLine(rows.map(({ text }) => text).join('; '));
}
