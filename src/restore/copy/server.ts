/** The server of a copy: small, read-only, and detached from the command that starts it. */

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import pg from 'pg';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { formatConninfo } from '../../core/formats/conninfo.js';
import type { SettingValues } from '../../host/machine/options.js';
import { pollUntil } from '../../poll-until.js';
import { hasFinishedStartup } from '../../process/pid-file.js';
import { configurePrivateServer, extractFatalError } from '../../process/private-server.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { messageOf } from '../../text/error-text.js';
import { type DisconnectedServer, disconnectForeignServers } from '../recovery/foreign-servers.js';
import { type PrivateServerPaths, restoredServer } from '../recovery/restored-server.js';

/** It only names the socket. */
export const copyPort = 5432;

/** These also apply during the replay. */
export const copySettings: SettingValues = {
  shared_buffers: '64MB',
  // pg_dump locks every table, and the lock table grows with this number.
  max_connections: '100',
  max_wal_senders: '0',
  // The node needs its huge pages at its next start, and a container has little room in /dev/shm.
  huge_pages: 'off',
  dynamic_shared_memory_type: 'mmap',
  // A copy is never started again after a boot.
  fsync: 'off',
  allow_in_place_tablespaces: 'on',
  cluster_name: 'pgkeeper restore',
};

export function copyConninfo(host: string, user: string, dbname: string): string {
  return formatConninfo(new Map(Object.entries({ host, port: String(copyPort), user, dbname })));
}

export async function startCopy(
  place: PrivateServerPaths,
  settings: SettingValues,
  formats: SettingValues,
  log: string,
): Promise<void> {
  const server = restoredServer(place, { ...settings, default_transaction_read_only: 'on' });
  const args = configurePrivateServer({ ...server, settings: { ...server.settings, ...formats } });
  const child = spawn(
    '/bin/sh',
    ['-c', 'exec "$@" > "$0" 2>&1', log, join(place.binDirectory, 'postgres'), ...args],
    {
      cwd: '/',
      env: { ...process.env, PGPASSWORD: undefined, ...place.environment },
      stdio: 'ignore',
      detached: true,
    },
  );
  let failure: string | null = null;
  child.on('error', ({ message }) => (failure = message));
  child.on('exit', () => (failure = extractFatalError(readFileOrEmpty(log).split('\n'))));
  child.unref();
  await pollUntil({ everyMs: 20, timeoutMs: Number.POSITIVE_INFINITY }, () => {
    place.signal.throwIfAborted();
    if (failure !== null) throw new Error(`the copy does not start: ${failure}`);
    return hasFinishedStartup(place.folder);
  });
}

interface Contents {
  readonly databases: readonly string[];
  readonly prepared: readonly { readonly gid: string; readonly database: string }[];
}

const contentsSql = `select array(select datname::text from pg_database where datallowconn and not datistemplate and datconnlimit <> -2 order by oid) as databases,
  (select coalesce(json_agg(p), '[]') from pg_prepared_xacts p) as prepared`;

function withCopy<T>(
  sockets: string,
  user: string,
  dbname: string,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  return withSession(
    `${copyConninfo(sockets, user, dbname)} hostaddr='' sslmode=disable target_session_attrs=any`,
    work,
  );
}

export function queryCopy(
  sockets: string,
  user: string,
  dbname: string,
  sql: string,
): Promise<readonly unknown[]> {
  return withCopy(sockets, user, dbname, async ({ client }) => (await client.query(sql)).rows);
}

interface Readable {
  /** Those that open. One that a DROP DATABASE has left invalid is in neither list. */
  readonly databases: readonly string[];
  /** The error of each other. */
  readonly unreadable: readonly string[];
  readonly disconnectedServers: readonly DisconnectedServer[];
}

/** Rolls back the prepared transactions, whose locks would block pg_dump for ever, and disconnects the foreign servers. */
export async function prepareForReading(sockets: string, user: string): Promise<Readable> {
  const run = (dbname: string, sql: string): Promise<readonly unknown[]> =>
    queryCopy(sockets, user, dbname, sql);
  const [contents] = await run('postgres', contentsSql).catch(() => run('template1', contentsSql));
  const { databases: all, prepared } = contents as Contents;
  for (const { gid, database } of prepared) await run(database, `rollback prepared ${pg.escapeLiteral(gid)}`);
  const [databases, unreadable]: [string[], string[]] = [[], []];
  const disconnectedServers: DisconnectedServer[] = [];
  for (const name of all)
    await withCopy(sockets, user, name, async ({ client }) => {
      await client.query('select count(*) from pg_catalog.pg_class; set default_transaction_read_only = off');
      disconnectedServers.push(...(await disconnectForeignServers(client)));
    }).then(
      () => databases.push(name),
      (error: unknown) => unreadable.push(`the database ${name} does not open: ${messageOf(error)}`),
    );
  return { databases, unreadable, disconnectedServers };
}
