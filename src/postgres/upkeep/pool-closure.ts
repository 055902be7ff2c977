/**
 * How a pool of pgkeeper is closed to new clients, in commands of PgBouncer's console.
 *
 * libpq tries its next address after `connect_timeout`, but not after an error of PgBouncer. So a closed pool lets new
 * clients wait: the database in which PgBouncer looks up their passwords is paused. Clients that have logged in need no
 * lookup, and neither does the pool's own role. So sessions, the console, PAUSE and RESUME work as before.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { commandTimeoutMs, show } from './pool-console.js';
import { poolAuthDatabase } from './pool-login.js';

/**
 * The values of query_wait_timeout in a closed pool. PgBouncer does not notice that a waiting client has left, so that
 * client counts against max_client_conn until this timeout. The timeout also frees connected clients that wait in vain.
 * Both values exceed the `connect_timeout` of pgkeeper's URIs. Their fractions tell them from an operator's value.
 */
export const closedWaitSeconds = { usual: '14.5', crowded: '4.5' } as const;

/** A row of SHOW DATABASES. */
export interface PoolDatabase {
  readonly name: string;
  readonly host?: string | null;
  readonly paused?: number;
  readonly disabled?: number;
  readonly max_connections?: number;
  readonly current_connections?: number;
}

export async function askConsole<Row>(client: pg.Client, command: string): Promise<readonly Row[]> {
  return (await queryWithTimeout(client, command, [], commandTimeoutMs)).rows;
}

export const setCommand = (name: string, value: string): string =>
  `SET ${name} = '${value.replaceAll("'", "''")}'`;

export const pauseLookups = `PAUSE ${poolAuthDatabase}`;
export const resumeLookups = `RESUME ${poolAuthDatabase}`;

/** Undoes the settings of a closure. If the former timeout is not known, PgBouncer reads its file again. */
export function restoreCommands(formerWait: string | null): readonly string[] {
  return formerWait === null
    ? ['RELOAD']
    : [setCommand('auth_dbname', poolAuthDatabase), setCommand('query_wait_timeout', formerWait)];
}

export const areLookupsPaused = (databases: readonly PoolDatabase[]): boolean =>
  databases.some(({ name, paused }) => name === poolAuthDatabase && Number(paused) === 1);

export const isClosedWait = (seconds: string | undefined): boolean =>
  Object.values<string | undefined>(closedWaitSeconds).includes(seconds);

const causeMark = 'pgkeeper closed: ';
const maxCauseCharacters = 200;

/** While a pool is closed, a session on its console has this application_name. So every reader learns the cause. */
export const closureName = (cause: string): string =>
  causeMark + cause.replace(/[^ -~]/g, '?').slice(0, maxCauseCharacters);

/** Why a worker has closed that pool. Null if no worker keeps it closed. */
export async function closureCause(login: string): Promise<string | null> {
  const clients = await show<{ database: string; application_name: string | null }>(login, 'CLIENTS');
  const name = clients.find(
    (one) => one.database === 'pgbouncer' && one.application_name?.startsWith(causeMark),
  )?.application_name;
  return name?.slice(causeMark.length) ?? null;
}
