/** Finds out whether the source can read all of its own files. A copy fails at the first one that it cannot read. */
import { since } from '../../core/formats/postgres-versions.js';
import { discardClient, withClient } from '../../postgres/client/connect.js';
import { messageOf } from '../../text/error-text.js';
import { hasBaseBackup } from './fill-copy.js';
import type { FillOptions } from './fill-options.js';
import { withSourceWatch } from './source-watch.js';

const session = { applicationName: 'pgkeeper copy', connectTimeoutMs: 10_000 };
const lookTimeoutMs = 60_000;
const chunkBytes = 8 * 2 ** 20;
/** Of an SQLSTATE. */
const warningClass = '01';

/** Reads each file that a copy takes, or its first byte. An empty file may be a pipe, and is not opened. */
const readFilesSql = (
  depth: 'quick' | 'full',
): string => `set statement_timeout = ${depth === 'full' ? 0 : lookTimeoutMs};
  with recursive files(path) as (
    select name from pg_ls_dir('.', true, false) name where name <> 'pg_wal'
    union all
    select path || '/' || name from files,
      pg_ls_dir(case when (pg_stat_file(path, true)).isdir then path end, true, false) name
    where path !~ '^pg_tblspc/\\d+$' or name like 'PG\\_%')
  select count(case when not s.isdir and s.size > 0 then pg_read_binary_file(path, start, ${depth === 'full' ? chunkBytes : 1}, true) end)
  from files, pg_stat_file(path, true) s, generate_series(0, ${depth === 'full' ? 's.size - 1' : 0}, ${chunkBytes}) start`;

/**
 * A full read also finds wrong checksums and I/O errors. A quick look opens each file through SQL. That needs more
 * privileges than pg_basebackup, and follows links that it skips, so a full read decides if the look fails.
 */
export async function refuseUnreadableSource(
  options: FillOptions,
  major: number,
  depth: 'quick' | 'full',
): Promise<void> {
  const { source, binDirectory } = options;
  try {
    await withSourceWatch(options, (signal) => {
      const read = () => run(source, readFilesSql(depth), false, signal);
      const backUp = () => run(source, trialBackupCommand(major), true, signal);
      if (!hasBaseBackup(binDirectory)) return read();
      return depth === 'full' ? backUp() : read().catch(backUp);
    });
  } catch (error) {
    throw new Error(`the source cannot be copied: ${messageOf(error)}; run pgkeeper check on its host`, {
      cause: error,
    });
  }
}

/** It takes no WAL, and does not wait for the archive. Version 14 must send the data, which the driver discards. */
function trialBackupCommand(major: number): string {
  return major >= since.backupTargets
    ? `BASE_BACKUP (LABEL 'pgkeeper trial', TARGET 'blackhole', CHECKPOINT 'fast', WAIT false)`
    : `BASE_BACKUP LABEL 'pgkeeper trial' FAST NOWAIT`;
}

/** Has no time limit. Only a warning names the file with a wrong checksum, so the error includes the first one. */
function run(source: string, sql: string, isReplication: boolean, signal: AbortSignal): Promise<void> {
  return withClient(source, isReplication ? { ...session, replication: true } : session, async (client) => {
    let warning = '';
    client.on('notice', ({ code, message }) => {
      if (code?.startsWith(warningClass)) warning ||= ` (${message})`;
    });
    const abort = (): void => discardClient(client);
    signal.throwIfAborted();
    signal.addEventListener('abort', abort);
    try {
      await client.query(sql);
    } catch (error) {
      throw new Error(messageOf(error) + warning, { cause: error });
    } finally {
      signal.removeEventListener('abort', abort);
    }
  });
}
