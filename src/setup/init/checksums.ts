/** `pgkeeper init`: turns data checksums on in a server that nobody has used, such as the one that Debian's package creates. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { isUnused } from '../../host/machine/unused-server.js';
import type { LocalServer } from '../../host/node/local-server.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { printStderr } from '../../terminal/output.js';

export const checksumsSetting = 'data_checksums';
const timeoutMs = 600_000;

/**
 * A standby would stay without checksums, and pg_rewind between the two would give wrong ones. A base backup ends
 * the WAL segment, so a server that is still in its first one has never been copied.
 */
const neverCopiedSql = `select where pg_walfile_name(pg_current_wal_lsn()) = '000000010000000000000001'
  and current_setting('archive_mode') = 'off' and current_setting('synchronous_standby_names') = ''
  and not exists (select from pg_replication_slots)
  and not exists (select from pg_tablespace where oid >= 16384)`;

/** Objects that users create get an oid of 16384 or more. */
const emptyDatabaseSql = `select where not exists (select from pg_largeobject_metadata)
  ${['pg_class', 'pg_type', 'pg_proc', 'pg_namespace'].map((name) => `and not exists (select from ${name} where oid >= 16384)`).join(' ')}`;

/** False also if the server cannot be asked. */
export async function mayEnableChecksums(
  directory: DataDirectory,
  login: Login,
  binDirectory: string,
): Promise<boolean> {
  const holds = (dbname: string, sql: string): Promise<boolean> =>
    withSuperuser(
      directory,
      { ...login, dbname },
      async ({ client }) => (await client.query(sql)).rows.length > 0,
    ).catch(() => false);
  return (
    existsSync(join(binDirectory, 'pg_checksums')) &&
    (await isUnused(directory, login.owner)) &&
    (await holds('postgres', `${neverCopiedSql} and exists (${emptyDatabaseSql})`)) &&
    (await holds('template1', emptyDatabaseSql))
  );
}

/** The server must be stopped. pg_checksums changes pg_control last, so after a failure the server works as before. */
export async function enableChecksums({ dataDirectory, binDirectory }: LocalServer): Promise<void> {
  const args = ['--enable', '-D', dataDirectory];
  const options = { timeoutMs, asOwnerOf: dataDirectory };
  const result = await runProgram(join(binDirectory, 'pg_checksums'), args, options);
  if (!result.ok)
    printStderr(`warning: data checksums stay off: ${describeFailure('pg_checksums', result, timeoutMs)}`);
}
