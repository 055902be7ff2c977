/** Reads and writes pgkeeper.backups. Times are in milliseconds since 1970, by the workers' clocks. */
import type pg from 'pg';
import { withClient } from '../client/connect.js';
import { queriesWithin, unavailable } from '../client/optional-objects.js';
import { upkeepLimitsSql } from './housekeeping.js';
import { timelineSettledSql } from './promotion-checkpoint.js';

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
}

const msOf = (time: string): string => `round(extract(epoch from ${time}) * 1000)::float8`;
const systemSql = '(select system_identifier from pg_control_system())';

/** Returns no row if the table is missing. Asking first keeps errors out of the server log. */
const accessSql = `select has_table_privilege(c.oid, 'insert') as granted
  from pg_class c join pg_namespace n on n.oid = c.relnamespace where n.nspname = 'pgkeeper' and c.relname = 'backups'`;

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

export async function readBackupHistory(client: pg.Client): Promise<BackupHistory> {
  const query = queriesWithin(client, timeoutMs);
  const [access] = await query<{ readonly granted: boolean }>(accessSql, []);
  if (access?.granted !== true)
    throw new Error(unavailable(access ? 'missing-privilege' : 'missing-object', 'pgkeeper.backups').message);
  return (await query<BackupHistory>(historySql, []))[0] as BackupHistory;
}

/** pgBackRest refuses a backup while this is false. */
export async function hasCheckpointOnTimeline(client: pg.Client): Promise<boolean> {
  const [row] = await queriesWithin(client, timeoutMs)<{ readonly settled: boolean }>(timelineSettledSql, []);
  return row?.settled === true;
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
  // ASCII passes every server encoding.
  const text = detail.replace(/[^ -~]/gu, '?');
  return write(client, endSql, [
    startedAt === null ? null : new Date(startedAt),
    state,
    new Date(endedAt),
    text,
  ]);
}

/** It does not wait for standbys. A row that a failover loses costs one more backup. */
async function write(client: pg.Client, sql: string, values: readonly unknown[]): Promise<void> {
  const query = queriesWithin(client, timeoutMs);
  await query(upkeepLimitsSql(timeoutMs), []);
  await query(sql, values);
}
