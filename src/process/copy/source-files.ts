/** Finds out whether the source can read all of its own files. A copy fails at the first one that it cannot read. */
import { join } from 'node:path';
import { since } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { messageOf } from '../../text/error-text.js';
import { describeFailure, runProgram } from '../run-command.js';
import { withProgramAccess } from '../secrets.js';
import { hasBaseBackup } from './fill-copy.js';
import type { FillOptions } from './fill-options.js';
import { withSourceWatch } from './source-watch.js';

const session = { applicationName: 'pgkeeper copy', connectTimeoutMs: 10_000 };
const lookTimeoutMs = 60_000;

/** Reads one byte of each file that a copy takes. An empty file may be a pipe, and is not opened. */
const readFilesSql = `set statement_timeout = ${lookTimeoutMs};
  with recursive files(path) as (
    select name from pg_ls_dir('.', true, false) name where name <> 'pg_wal'
    union all
    select path || '/' || name from files,
      pg_ls_dir(case when (pg_stat_file(path, true)).isdir then path end, true, false) name
    where path !~ '^pg_tblspc/\\d+$' or name like 'PG\\_%')
  select count(case when not s.isdir and s.size > 0 then pg_read_binary_file(path, 0, 1, true) end)
  from files, pg_stat_file(path, true) s`;

const slotSql = `'pgkeeper_copy_' || pg_backend_pid()`;
const keepWalSql = `set idle_session_timeout = 0;
  select pg_create_physical_replication_slot(${slotSql}, true, true)`;

const mayLookSql = `select where has_function_privilege('pg_ls_dir(text, boolean, boolean)', 'execute')
  and has_function_privilege('pg_stat_file(text, boolean)', 'execute')
  and has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'execute')`;

/**
 * The quick look through SQL needs more privileges than pg_basebackup, and follows links that it skips. If that
 * look fails, a trial backup decides. Version 14 has none.
 */
export async function refuseUnreadableSource(
  options: FillOptions,
  { dataDirectory, major }: { readonly dataDirectory: string; readonly major: number },
): Promise<void> {
  const isStreamed = hasBaseBackup(options.binDirectory);
  try {
    await withSourceWatch(options, async (signal) => {
      try {
        await withClient(options.source, session, async (client) => {
          const ask = (text: string) => queryWithTimeout(client, text, [], 2 * lookTimeoutMs);
          if (major >= since.backupTargets || !isStreamed || (await ask(mayLookSql)).rows.length > 0)
            await ask(readFilesSql);
        });
      } catch (error) {
        if (isStreamed && major >= since.backupTargets) await tryBackup(options, dataDirectory, signal);
        else if (!isStreamed || classifyFailure(error).kind === 'privilege') throw error;
      }
    });
  } catch (error) {
    throw new Error(`the source cannot be copied: ${messageOf(error)}; run pgkeeper check on its host`, {
      cause: error,
    });
  }
}

/**
 * The source reads everything, and discards it. With `-X none`, the backup would wait for the archive. `-X fetch` reads
 * the WAL last, so a slot must keep it.
 */
async function tryBackup(
  { source, binDirectory }: FillOptions,
  dataDirectory: string,
  signal: AbortSignal,
): Promise<void> {
  const args = ['--target', 'blackhole', '-X', 'fetch', '-c', 'fast', '--no-password'];
  const result = await withClient(source, session, async (client) => {
    // Without a free slot, wal_keep_size may be enough.
    const attempt = (sql: string) => queryWithTimeout(client, sql, [], lookTimeoutMs).catch(() => null);
    await attempt(keepWalSql);
    return withProgramAccess(source, dataDirectory, ({ conninfo, environment }) =>
      runProgram(join(binDirectory, 'pg_basebackup'), [...args, '-d', conninfo], {
        timeoutMs: null,
        asOwnerOf: dataDirectory,
        environment,
        signal,
      }),
    ).finally(() => attempt(`select pg_drop_replication_slot(${slotSql})`));
  });
  if (!result.ok) throw new Error(describeFailure('a trial backup', result, null));
}
