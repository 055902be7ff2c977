/** Queries about WAL archiving: how far a master has got, and how the local server is set up. */
import type pg from 'pg';
import { type Lsn, parseLsn } from '../../core/formats/lsn.js';
import { queryWithTimeout } from '../client/connect.js';

const timelineSql = `('x' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8))::bit(32)::int`;

const failsOnSql = `case when last_failed_time > coalesce(last_archived_time, '-infinity') then last_failed_wal end`;

/** A subquery that any role may run. Null unless the server is meant to archive now. */
export const archiverStateSql = `(select jsonb_build_object(
    'failsOn', ${failsOnSql},
    'isSuspended', (select bool_and(setting = '') from pg_settings where name in ('archive_command', 'archive_library')))
  from pg_stat_archiver where current_setting('archive_mode') = 'always'
    or current_setting('archive_mode') = 'on' and not pg_is_in_recovery())`;

/**
 * An expression for ArchiveFigures. It needs pg_monitor. It looks at the waiting files, because pg_stat_archiver
 * counts no failure for a command that hangs, is killed or is not found.
 */
export const archiveFiguresSql = `${archiverStateSql} || (select jsonb_build_object(
    'delaySeconds', greatest(0, extract(epoch from now() - w.since)),
    'isStalled', w.since is not null and greatest(w.since, a.last_archived_time) < now() - interval '1 min')
  from pg_stat_archiver a,
    (select min(modification) as since from pg_ls_archive_statusdir() where name like '%.ready') w)`;

export async function rowOf<Row>(client: pg.Client, sql: string, timeoutMs: number): Promise<Row> {
  return (await queryWithTimeout(client, sql, [], timeoutMs)).rows[0] as Row;
}

export interface MasterPosition {
  readonly archives: boolean;
  readonly timeline: number;
  readonly flushed: Lsn;
}

/** Throws on a standby. */
export async function masterPosition(client: pg.Client, timeoutMs: number): Promise<MasterPosition> {
  const sql = `select current_setting('archive_mode') <> 'off' as archives, ${timelineSql} as timeline,
    pg_current_wal_flush_lsn()::text as flushed`;
  const row = await rowOf<{ archives: boolean; timeline: number; flushed: string }>(client, sql, timeoutMs);
  return { ...row, flushed: parseLsn(row.flushed) };
}

/** The oldest segment that waits to be archived, or null. This reads a whole directory. */
export async function oldestPendingSegment(client: pg.Client, timeoutMs: number): Promise<string | null> {
  const sql = `select left(min(name collate "C"), 24) as name from pg_ls_archive_statusdir()
    where name ~ '^[0-9A-F]{24}[.]ready$'`;
  return (await rowOf<{ name: string | null }>(client, sql, timeoutMs)).name;
}

export interface LocalArchiver {
  readonly mode: 'off' | 'on' | 'always';
  readonly command: string;
  readonly library: string;
  readonly segmentBytes: number;
  readonly systemIdentifier: string;
  readonly inRecovery: boolean;
  /** The timeline that the server writes or receives. Null on a standby that does not stream. */
  readonly timeline: number | null;
  /** On a standby, 0. */
  readonly flushed: Lsn;
  /** The archiver's counts since the statistics were reset. */
  readonly archived: number;
  readonly failed: number;
  /** The file of the archiver's last attempt, if that failed. */
  readonly failsOn: string | null;
  readonly startedAt: string;
  /** The registered master. */
  readonly master: { readonly name: string; readonly conninfo: string } | null;
}

export async function localArchiver(client: pg.Client, timeoutMs: number): Promise<LocalArchiver> {
  const sql = `select current_setting('archive_mode') as mode,
      current_setting('archive_command') as command,
      coalesce(current_setting('archive_library', true), '') as library,
      pg_size_bytes(current_setting('wal_segment_size'))::int as "segmentBytes",
      (select system_identifier::text from pg_control_system()) as "systemIdentifier",
      pg_is_in_recovery() as "inRecovery",
      case when pg_is_in_recovery() then (select received_tli from pg_stat_wal_receiver where status = 'streaming')
        else ${timelineSql} end as timeline,
      case when pg_is_in_recovery() then '0/0' else pg_current_wal_flush_lsn()::text end as flushed,
      (select json_build_object('name', name, 'conninfo', conninfo) from pgkeeper.node_info
        where is_master limit 1) as master,
      archived_count::float8 as archived, failed_count::float8 as failed, ${failsOnSql} as "failsOn",
      pg_postmaster_start_time()::text as "startedAt"
    from pg_stat_archiver`;
  const row = await rowOf<Omit<LocalArchiver, 'flushed'> & { flushed: string }>(client, sql, timeoutMs);
  return { ...row, flushed: parseLsn(row.flushed) };
}

/** Whether `node` streams from this server, and whether its worker has a session here. */
export async function readPresence(
  client: pg.Client,
  node: string,
  timeoutMs: number,
): Promise<{ readonly streams: boolean; readonly hasWorker: boolean }> {
  const sql = `select
    exists (select from pg_stat_replication where application_name = $1 and state = 'streaming') as streams,
    exists (select from pg_stat_activity
      where starts_with(application_name, 'pgk ') and split_part(application_name, ' ', 3) = $1) as "hasWorker"`;
  const { rows } = await queryWithTimeout(client, sql, [node], timeoutMs);
  return rows[0] as { streams: boolean; hasWorker: boolean };
}
