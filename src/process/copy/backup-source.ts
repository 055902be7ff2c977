/** What a copy made by clone_command needs from the running server that it is to follow. */

import { join } from 'node:path';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { sqlStateOf } from '../../postgres/client/failure.js';
import { replaceFile } from '../files/durable.js';

export interface BackupSource {
  readonly major: number;
  readonly segmentBytes: number;
  /** The paths of its tablespaces. */
  readonly tablespaces: readonly string[];
  readonly restoreCommand: string;
  /** The settings without which its WAL cannot be replayed. */
  readonly replaySettings: Readonly<Record<string, string>>;
}

const timeoutMs = 10_000;
const session = { applicationName: 'pgkeeper copy', connectTimeoutMs: timeoutMs };

const factsSql = `select pg_has_role('pg_read_all_stats', 'usage') as "seesStandbys",
  ${serverMajorSql} as major,
  (select setting::int from pg_settings where name = 'wal_segment_size') as "segmentBytes",
  array(select place from pg_tablespace, pg_tablespace_location(oid) place where place like '/%') as tablespaces,
  current_setting('restore_command') as "restoreCommand",
  json_build_object('max_prepared_transactions', current_setting('max_prepared_transactions')) as "replaySettings"`;

/** An extension with its own WAL records (PostgreSQL 15 and later) must be loaded to replay them. */
const librariesSql = `select setting as shared_preload_libraries from pg_settings
  where name = 'shared_preload_libraries' and exists (select from pg_get_wal_resource_managers() where not rm_builtin)`;

export function readBackupSource(source: string): Promise<BackupSource> {
  return withClient(source, session, async (client) => {
    const { rows } = await queryWithTimeout(client, factsSql, [], timeoutMs);
    const { seesStandbys, ...facts } = rows[0] as BackupSource & { readonly seesStandbys: boolean };
    if (!seesStandbys)
      throw new Error('with clone_command, the role needs pg_monitor, to see when the copy has caught up');
    const found =
      facts.major < since.customResourceManagers
        ? []
        : (await queryWithTimeout(client, librariesSql, [], timeoutMs)).rows;
    return { ...facts, replaySettings: { ...facts.replaySettings, ...(found[0] as object | undefined) } };
  });
}

const filesSql = `select name, pg_read_binary_file(name) as content
  from pg_ls_dir('.', true, false) name where name like '%.conf' and not (pg_stat_file(name, true)).isdir`;

/**
 * Replaces the configuration files of a backup by the source's present ones, as pg_basebackup would have copied
 * them. Those of the backup stay if the role may not read files.
 */
export async function takeConfiguration(source: string, folder: string): Promise<void> {
  const { rows } = await withClient(source, session, (client) =>
    queryWithTimeout(client, filesSql, [], timeoutMs).catch((error: unknown) => {
      if (sqlStateOf(error) === '42501') return { rows: [] };
      throw error;
    }),
  );
  for (const { name, content } of rows as { readonly name: string; readonly content: Buffer }[])
    replaceFile(join(folder, name), content);
}
