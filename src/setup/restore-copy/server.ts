/** The server of a copy: small, read-only, and detached from the command that starts it. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { formatConninfo } from '../../core/formats/conninfo.js';
import { pollUntil } from '../../poll-until.js';
import { hasFinishedStartup } from '../../process/pid-file.js';
import { configurePrivateServer, extractFatalError } from '../../process/private-server.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import type { SettingValues } from '../host/options.js';
import { type PrivateServerPaths, restoredServer } from '../restore/restored-server.js';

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
  log: string,
): Promise<void> {
  const args = configurePrivateServer(
    restoredServer(place, { ...settings, default_transaction_read_only: 'on' }),
  );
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

const contentsSql = `select array(select datname::text from pg_database where datallowconn and not datistemplate order by oid) as databases,
  (select coalesce(json_agg(p), '[]') from pg_prepared_xacts p) as prepared`;

/** Rolls back the prepared transactions, whose locks would block pg_dump for ever. Returns the databases. */
export async function prepareForReading(sockets: string, user: string): Promise<readonly string[]> {
  const run = (dbname: string, sql: string): Promise<pg.QueryResult> =>
    withSession(
      `${copyConninfo(sockets, user, dbname)} hostaddr='' sslmode=disable target_session_attrs=any`,
      ({ client }) => client.query(sql),
    );
  const { rows } = await run('postgres', contentsSql).catch(() => run('template1', contentsSql));
  const { databases, prepared } = rows[0] as Contents;
  for (const { gid, database } of prepared) await run(database, `rollback prepared ${pg.escapeLiteral(gid)}`);
  return databases;
}
