/** Reads and writes pgkeeper.restore_tests. Times are in milliseconds since 1970, by the master's clock. */
import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { queriesWithin } from '../../postgres/client/optional-objects.js';
import { upkeepLimitsSql } from '../../postgres/upkeep/housekeeping.js';
import { asciiText, msOf, systemSql, wakeWorkersSql } from './backups.js';

const timeoutMs = 10_000;
const maxRows = 1000;
/** A running test updates its row every second. */
export const silentTestMs = 60_000;

export interface RestoreTest {
  readonly node: string;
  readonly state: 'running' | 'passed' | 'failed' | 'interrupted';
  readonly startedAt: number;
  /** The end, or the last sign of life. */
  readonly changedAt: number;
  readonly detail: string;
}

export interface TestResult {
  readonly state: Exclude<RestoreTest['state'], 'running'>;
  readonly backup: string | null;
  readonly detail: string;
}

const rowSql = `node, state, ${msOf('started_at')} as "startedAt", ${msOf('changed_at')} as "changedAt", detail`;

/** The first test, and the newest of each node in each state. */
const latestSql = `with tests as (select * from pgkeeper.restore_tests
    where system_identifier = ${systemSql} and started_at < now() + interval '5 min')
  select ${rowSql} from tests where started_at in
    (select max(started_at) from tests group by node, state union select min(started_at) from tests)
  order by started_at`;

/** Oldest first. */
export function readLatestTests(client: pg.Client): Promise<RestoreTest[]> {
  return queriesWithin(client, timeoutMs)<RestoreTest>(latestSql, []);
}

const abandonSql = `update pgkeeper.restore_tests set state = 'interrupted', ended_at = changed_at, detail = 'it was killed, or lost its master'
  where state = 'running' and (node = $1 or changed_at < now() - interval '${silentTestMs} ms')`;

/** The schedule needs the first test and the newest result of each kind, however old they are. */
const startSql = `with pruned as (delete from pgkeeper.restore_tests
    where started_at in (select started_at from pgkeeper.restore_tests order by started_at desc offset ${maxRows - 1})
      and started_at not in (select max(started_at) from pgkeeper.restore_tests group by state)
      and started_at <> (select min(started_at) from pgkeeper.restore_tests where system_identifier = ${systemSql}))
  insert into pgkeeper.restore_tests (node, system_identifier) select $1, ${systemSql}
  where not exists (select from pgkeeper.restore_tests where started_at > $2 and started_at <= now() and system_identifier = ${systemSql})
  on conflict do nothing returning ${msOf('started_at')} as "startedAt"`;

/** The caller holds the restore lock of `node`, so no test runs there. */
export async function endAbandonedTests(client: pg.Client, node: string): Promise<void> {
  const query = queriesWithin(client, timeoutMs);
  await query(`${upkeepLimitsSql(timeoutMs)}; set lock_timeout = '3s'`, []);
  await query(abandonSql, [node]);
}

/** Returns the time of the start. Null if another test runs, or has begun after `newestAt`. */
export async function recordTestStart(
  client: pg.Client,
  node: string,
  newestAt: number | null,
): Promise<number | null> {
  const values = [node, newestAt === null ? null : new Date(newestAt)];
  const [row] = await queriesWithin(client, timeoutMs)<{ readonly startedAt: number }>(startSql, values);
  return row?.startedAt ?? null;
}

export async function recordTestEnd(client: pg.Client, startedAt: number, result: TestResult): Promise<void> {
  const query = queriesWithin(client, timeoutMs);
  await query(`${upkeepLimitsSql(timeoutMs)}; set lock_timeout = '3s'`, []);
  await query(
    `with ended as (update pgkeeper.restore_tests set state = $2, backup = $3, detail = $4, ended_at = now(), changed_at = now()
      where started_at = $1) ${wakeWorkersSql}`,
    [new Date(startedAt), result.state, result.backup, asciiText(result.detail)],
  );
}

export interface CommitProbe {
  /** By the server's clock, because a test has the lowest priority. */
  readonly commitMs: number;
  readonly lsn: string;
  /** The standbys that have not flushed the WAL up to the given position. */
  readonly behind: readonly string[];
}

/** Renews the row with a commit that waits for the standbys, as an application's does. */
export async function probeCommit(
  client: pg.Client,
  startedAt: number,
  flushed: string,
): Promise<CommitProbe> {
  const clock = 'select (extract(epoch from clock_timestamp()) * 1000)::float8 as ms';
  const sql = `begin; set local synchronous_commit = on;
    update pgkeeper.restore_tests set changed_at = now() where started_at = '${new Date(startedAt).toISOString()}';
    ${clock}; commit;
    ${clock}, pg_current_wal_flush_lsn()::text as lsn, array(select name from pgkeeper.node_info n where not is_master
      and not exists (select from pg_stat_replication r where r.application_name = n.name and r.flush_lsn >= '${flushed}')) as behind`;
  const results = (await queryWithTimeout(
    client,
    sql,
    [],
    timeoutMs,
  )) as unknown as readonly pg.QueryResult[];
  const [before, after] = results.flatMap(({ rows }) => rows) as readonly (CommitProbe & {
    readonly ms: number;
  })[];
  return {
    commitMs: (after?.ms ?? 0) - (before?.ms ?? 0),
    lsn: after?.lsn ?? flushed,
    behind: after?.behind ?? [],
  };
}
