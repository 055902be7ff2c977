/** Reads and writes pgkeeper.backups and its requests. Times are in milliseconds since 1970, by the workers' clocks. */

import type pg from 'pg';
import { withClient } from '../../postgres/client/connect.js';
import { queriesWithin, unavailable } from '../../postgres/client/optional-objects.js';
import { withoutLimits } from '../../postgres/client/session-settings.js';
import { rowOf } from '../../postgres/upkeep/archiver.js';
import { upkeepLimitsSql } from '../../postgres/upkeep/housekeeping.js';
import { timelineSettledSql } from '../../postgres/upkeep/promotion-checkpoint.js';

const timeoutMs = 3000;
const maxRows = 1000;

export type BackupType = 'full' | 'incr';

export interface BackupOutcome {
  readonly state: 'done' | 'failed' | 'interrupted';
  readonly endedAt: number;
  readonly detail: string;
}

export interface BackupHistory {
  readonly firstAttemptAt: number | null;
  /** These three are of successful backups. */
  readonly lastStartedAt: number | null;
  readonly lastEndedAt: number | null;
  readonly lastFullStartedAt: number | null;
  /** The failed and interrupted runs since the last success. */
  readonly failures: number;
  readonly lastFailure: BackupOutcome | null;
  readonly runningSince: number | null;
  /** A major upgrade has yet to prepare the archive, which a backup needs. */
  readonly awaitsArchive: boolean;
  readonly lastAttemptAt: number | null;
  /** The last report of a gap in the archive, from any node. */
  readonly gap: { readonly at: number; readonly segments: string } | null;
  /** The warning of a backup since the last full one. An incremental backup does not read an unchanged file again. */
  readonly damage: string | null;
  /** The last requests of pgkeeper.backup, of any type and for a full backup. */
  readonly askedAt: number | null;
  readonly fullAskedAt: number | null;
}

export interface BackupRun {
  readonly node: string;
  readonly type: BackupType;
  readonly state: BackupOutcome['state'] | 'running';
  readonly startedAt: number;
  readonly endedAt: number | null;
  readonly detail: string;
}

/** The detail of a successful backup begins with this if the tool has warned of a checksum. */
export const damageMark = 'damaged pages: ';

/** The payload on the channel pgkeeper that makes the workers read these tables. */
export const backupPayload = 'backup';
export const wakeWorkersSql = `select pg_notify('pgkeeper', '${backupPayload}')`;

/** ASCII passes every server encoding. */
export const asciiText = (text: string): string => text.replace(/[^ -~]/gu, '?');

export const msOf = (time: string): string => `round(extract(epoch from ${time}) * 1000)::float8`;
export const systemSql = '(select system_identifier from pg_control_system())';

/** Returns no row for a missing table. Asking first keeps errors out of the server log. */
const accessSql = `select c.relname as name, has_table_privilege(c.oid, 'insert') as granted
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where n.nspname = 'pgkeeper' and c.relname in ('backups', 'backup_requests', 'restore_tests')`;

const requestsSql = `select ${msOf('max(asked_at)')} as "askedAt", ${msOf("max(asked_at) filter (where type = 'full')")} as "fullAskedAt"
  from pgkeeper.backup_requests where asked_at <= now()`;

/** A row from the future is left out. Otherwise a clock that was once wrong would suspend both backups and warnings. */
const historySql = `with runs as (select * from pgkeeper.backups
    where system_identifier = ${systemSql} and greatest(started_at, ended_at) < now() + interval '5 min'),
  done as (select max(started_at) as started_at, max(ended_at) as ended_at,
    max(started_at) filter (where type = 'full') as full_at from runs where state = 'done'),
  failures as (select r.* from runs r, done d
    where r.state in ('failed', 'interrupted') and r.started_at > coalesce(d.started_at, '-infinity'))
  select ${msOf('started_at')} as "lastStartedAt", ${msOf('ended_at')} as "lastEndedAt", ${msOf('full_at')} as "lastFullStartedAt",
    (select ${msOf('min(r.started_at)')} from runs r) as "firstAttemptAt",
    (select ${msOf('max(b.started_at)')} from pgkeeper.backups b where b.state = 'running') as "runningSince",
    exists (select from pgkeeper.upgrade where pending && array['prepare-archive', 'verify-archive']) as "awaitsArchive",
    (select count(*)::int from failures) as failures,
    (select ${msOf('max(r.started_at)')} from runs r) as "lastAttemptAt",
    (select json_build_object('at', ${msOf('e.at')}, 'segments', coalesce(e.details ->> 'segments', 'some WAL'))
      from pgkeeper.events e where e.code = 'archive-gap' and e.at <= now() order by e.at desc limit 1) as gap,
    (select r.detail from runs r where r.state = 'done' and r.started_at >= coalesce(full_at, '-infinity')
      and starts_with(r.detail, '${damageMark}') order by r.started_at desc limit 1) as damage,
    (select json_build_object('state', f.state, 'endedAt', ${msOf('f.ended_at')}, 'detail', f.detail)
      from failures f order by f.started_at desc limit 1) as "lastFailure"
  from done`;

/** The schedule needs the newest success of each type, however old it is. */
const startSql = `with pruned as (delete from pgkeeper.backups
    where started_at in (select started_at from pgkeeper.backups order by started_at desc offset ${maxRows - 1})
      and started_at not in (select max(started_at) from pgkeeper.backups where state = 'done' group by type))
  insert into pgkeeper.backups (started_at, node, type, system_identifier) values ($1, $2, $3, ${systemSql})`;

const endSql = `update pgkeeper.backups set state = $2, ended_at = greatest($3, started_at), detail = $4
  where state = 'running' and started_at = coalesce($1, started_at)`;

/** `hasTests`: this role can use pgkeeper.restore_tests. */
export async function readBackupHistory(
  client: pg.Client,
): Promise<BackupHistory & { readonly hasTests: boolean }> {
  const query = queriesWithin(client, timeoutMs);
  const tables = await query<{ readonly name: string; readonly granted: boolean }>(accessSql, []);
  const accessTo = (table: string): boolean | undefined => tables.find(({ name }) => name === table)?.granted;
  if (accessTo('backups') !== true)
    throw new Error(
      unavailable(accessTo('backups') === false ? 'missing-privilege' : 'missing-object', 'pgkeeper.backups')
        .message,
    );
  const [requests] = accessTo('backup_requests') === true ? await query<object>(requestsSql, []) : [];
  const [history] = (await query<BackupHistory>(historySql, [])) as [BackupHistory];
  return {
    ...history,
    askedAt: null,
    fullAskedAt: null,
    ...requests,
    hasTests: accessTo('restore_tests') === true,
  };
}

/** Returns the time of the request. */
export async function requestBackup(client: pg.Client, type: BackupType): Promise<number> {
  const { rows } = await client.query<{ at: number }>(`select ${msOf('pgkeeper.backup($1)')} as at`, [type]);
  return rows[0]?.at ?? 0;
}

/** A backup has succeeded, and none has run since that time. */
export async function isLastBackupOlder(client: pg.Client, at: number): Promise<boolean> {
  const { lastEndedAt, runningSince } = await readBackupHistory(client);
  return lastEndedAt !== null && lastEndedAt + 1000 < at && runningSince === null;
}

/** Oldest first. An earlier run is included while it runs. */
export function readRunsSince(client: pg.Client, since: number): Promise<BackupRun[]> {
  const sql = `select node, type, state, ${msOf('started_at')} as "startedAt", ${msOf('ended_at')} as "endedAt", detail
    from pgkeeper.backups where started_at >= $1 or state = 'running' order by started_at`;
  return queriesWithin(client, 10_000)<BackupRun>(sql, [new Date(since)]);
}

/** pgBackRest refuses a backup while this is false. */
export async function hasCheckpointOnTimeline(client: pg.Client): Promise<boolean> {
  const [row] = await queriesWithin(client, timeoutMs)<{ readonly settled: boolean }>(timelineSettledSql, []);
  return row?.settled === true;
}

/** PGOPTIONS for a backup tool's session at this server. */
export async function backupSessionOptions(client: pg.Client): Promise<string> {
  const sql = "select where current_setting('transaction_timeout', true) is not null";
  const hasTimeout = (await queriesWithin(client, timeoutMs)(sql, [])).length > 0;
  return withoutLimits(process.env['PGOPTIONS']) + (hasTimeout ? ' -c transaction_timeout=0' : '');
}

/** It has its own connection, because it may take minutes. */
export async function checkpointForBackup(conninfo: string): Promise<void> {
  await withClient(conninfo, { applicationName: 'pgkeeper checkpoint', connectTimeoutMs: 10_000 }, (client) =>
    client.query('set statement_timeout = 0; checkpoint'),
  );
}

export function recordBackupStart(
  client: pg.Client,
  startedAt: number,
  node: string,
  type: BackupType,
): Promise<void> {
  return write(client, startSql, [new Date(startedAt), node, type]);
}

/** Without `startedAt`, it ends every running row. */
export function recordBackupEnd(
  client: pg.Client,
  startedAt: number | null,
  outcome: BackupOutcome,
): Promise<void> {
  const { state, endedAt, detail } = outcome;
  return write(client, endSql, [
    startedAt === null ? null : new Date(startedAt),
    state,
    new Date(endedAt),
    asciiText(detail),
  ]);
}

/** It does not wait for standbys. A row that a failover loses costs one more backup. */
async function write(client: pg.Client, sql: string, values: readonly unknown[]): Promise<void> {
  const query = queriesWithin(client, timeoutMs);
  await query(upkeepLimitsSql(timeoutMs), []);
  await query(sql, values);
}

/**
 * The time of the last report of a gap, from any node, or the start of the backup that is running because of it.
 * Null if a backup that began after the report has succeeded.
 */
export async function openGapAt(client: pg.Client, timeoutMs: number): Promise<number | null> {
  const sql = `select ${msOf('max(at)')} as at from pgkeeper.events where code = 'archive-gap' and at <= now()`;
  const { at } = await rowOf<{ at: number | null }>(client, sql, timeoutMs);
  if (at === null) return null;
  // A registry of an older release has no table of backups.
  const history = await readBackupHistory(client).catch(() => null);
  return at > (history?.lastStartedAt ?? 0) ? Math.max(at, history?.runningSince ?? 0) : null;
}
