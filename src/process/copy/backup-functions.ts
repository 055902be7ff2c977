/**
 * Takes a base backup with SQL alone, for hosts without pg_basebackup. It calls pg_backup_start, reads every
 * file with pg_read_binary_file, calls pg_backup_stop, and fetches the WAL written meanwhile. It cannot copy
 * tablespaces.
 */

import { chownSync, closeSync, ftruncateSync, openSync, statSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type pg from 'pg';
import { majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import { discardClient, openClient } from '../../postgres/client/connect.js';
import { replaceFile } from '../files/durable.js';
import { filesWhere } from '../worker-files.js';
import type { FillOptions } from './fill-options.js';
import { makeFolder } from './kept-files.js';

const chunkBytes = 8 * 1024 * 1024;
const connectTimeoutMs = 10_000;

/** pg_basebackup skips these too: they are recreated at start, or matter only on the source. */
const skippedContents: ReadonlySet<string> = new Set([
  'pg_wal',
  'pg_replslot',
  'pg_dynshmem',
  'pg_notify',
  'pg_serial',
  'pg_snapshots',
  'pg_stat_tmp',
  'pg_subtrans',
]);
const skippedFiles =
  /^(postmaster\.(pid|opts)|pg_internal\.init.*|pgsql_tmp.*|standby\.signal|recovery\.signal|backup_label|tablespace_map|current_logfiles(\.tmp)?|\.s\.PGSQL\..*|.*\.pgkeeper)$/;
const skippedPaths: readonly string[] = ['global/pg_control', ...filesWhere('sqlCopy', 'skip')];

export async function copyThroughFunctions(
  source: string,
  folder: string,
  options: Pick<FillOptions, 'signal' | 'onProgress' | 'checkpoint'>,
): Promise<void> {
  const client = await openClient(source, {
    applicationName: 'pgkeeper copy',
    connectTimeoutMs,
  });
  const abort = () => discardClient(client);
  options.signal?.addEventListener('abort', abort);
  try {
    // The backup ends with this session, which is idle while a chunk is written to a slow disk.
    await client.query(`set idle_session_timeout = 0; set statement_timeout = 0`);
    const names = await functionNames(client, options.checkpoint !== 'spread');
    // A temporary slot keeps the WAL of the copy until this session ends.
    await client.query(
      `select pg_create_physical_replication_slot('pgkeeper_copy_' || pg_backend_pid(), true, true)`,
    );
    const { rows: begun } = await client.query<{ lsn: string }>(`select ${names.start}::text as lsn`);
    const size = await sizeOf(client);
    let doneBytes = 0;
    const copier: Copier = {
      client,
      took: (bytes) => {
        doneBytes += bytes;
        options.onProgress?.({ doneBytes, totalBytes: size === null ? null : Math.max(size, doneBytes) });
      },
    };
    await copyFolder(copier, '.', folder);
    await copyFile(copier, 'global/pg_control', join(folder, 'global', 'pg_control'));
    const { rows: ended } = await client.query<{ lsn: string; labelfile: string }>(
      `select lsn::text, labelfile from ${names.stop}`,
    );
    replaceFile(join(folder, 'backup_label'), ended[0]?.labelfile ?? '');
    await copyWal(copier, begun[0]?.lsn ?? '0/0', folder);
  } finally {
    options.signal?.removeEventListener('abort', abort);
    if (options.signal?.aborted !== true) await client.end().catch(() => undefined);
  }
}

/** Throws if the source has tablespaces. Call this before anything is removed for the copy. */
export async function refuseTablespaces(client: pg.Client): Promise<void> {
  const { rows } = await client.query<{ spaces: string }>(
    `select string_agg(spcname, ', ') as spaces from pg_tablespace where spcname not in ('pg_default', 'pg_global')`,
  );
  if (rows[0]?.spaces)
    throw new Error(
      `the master has tablespaces (${rows[0].spaces}): install pg_basebackup on this host, or make the copy by hand`,
    );
}

/** The backup functions were renamed in version 15. */
async function functionNames(
  client: pg.Client,
  fast: boolean,
): Promise<{ readonly start: string; readonly stop: string }> {
  const { rows } = await client.query<{ version: number }>(
    `select current_setting('server_version_num')::int as version`,
  );
  return majorOfNumber(rows[0]?.version ?? 0) >= since.renamedBackupFunctions
    ? { start: `pg_backup_start('pgkeeper', ${fast})`, stop: 'pg_backup_stop(false)' }
    : { start: `pg_start_backup('pgkeeper', ${fast}, false)`, stop: 'pg_stop_backup(false, false)' };
}

interface Copier {
  readonly client: pg.Client;
  /** Called for every chunk that was copied. */
  readonly took: (bytes: number) => void;
}

/** The size of all databases. Null if the role may not see it. */
async function sizeOf(client: pg.Client): Promise<number | null> {
  try {
    const { rows } = await client.query<{ bytes: string }>(
      'select sum(pg_database_size(oid))::text as bytes from pg_database',
    );
    return Number(rows[0]?.bytes);
  } catch {
    return null;
  }
}

interface Entry {
  readonly name: string;
  readonly isdir: boolean;
}

async function copyFolder(copier: Copier, from: string, to: string): Promise<void> {
  makeFolder(to);
  const { rows } = await copier.client.query<Entry>(
    `select name, (pg_stat_file($1 || '/' || name, true)).isdir from pg_ls_dir($1, true, false) as name`,
    [from],
  );
  for (const { name, isdir } of rows) {
    const path = from === '.' ? name : `${from}/${name}`;
    if (isdir === null || skippedFiles.test(name) || skippedPaths.includes(path)) continue;
    if (!isdir) await copyFile(copier, path, join(to, name));
    else if (from === '.' && skippedContents.has(name)) makeFolder(join(to, name));
    else await copyFolder(copier, path, join(to, name));
  }
  if (from === '.') makeFolder(join(to, 'pg_wal', 'archive_status'));
}

/** A file that disappears during the copy was dropped, and WAL replay handles that. */
async function copyFile({ client, took }: Copier, from: string, to: string): Promise<void> {
  const file = openSync(to, 'w', 0o600);
  try {
    const owner = statSync(dirname(to));
    if (process.geteuid?.() === 0) chownSync(to, owner.uid, owner.gid);
    let offset = 0;
    for (;;) {
      // Encoded as text, because the driver reads even binary values as strings.
      const { rows } = await client.query<{ part: string | null }>(
        `select encode(pg_read_binary_file($1, $2, $3, true), 'base64') as part`,
        [from, offset, chunkBytes],
      );
      const part = Buffer.from(rows[0]?.part ?? '', 'base64');
      if (part.length === 0) break;
      writeSync(file, part);
      offset += part.length;
      took(part.length);
      if (part.length < chunkBytes) break;
    }
    ftruncateSync(file, offset);
  } finally {
    closeSync(file);
  }
}

/** Copies the current timeline's segments from the start of the backup on, and all history files. */
async function copyWal(copier: Copier, start: string, folder: string): Promise<void> {
  const { rows } = await copier.client.query<{ name: string }>(
    `select name from pg_ls_waldir() where (name ~ '^[0-9A-F]{24}$' and name between pg_walfile_name($1::pg_lsn) and pg_walfile_name(pg_current_wal_lsn()))
       or name ~ '^[0-9A-F]{8}\\.history$' order by name`,
    [start],
  );
  for (const { name } of rows) await copyFile(copier, `pg_wal/${name}`, join(folder, 'pg_wal', name));
}
