/**
 * Waits until the master's worker has acted on a pause that a majority has stored. The worker needs two polls
 * of its server for that: the first finds the pause, and after the second it disarms its guard. No release
 * publishes that moment, so this watches the worker's session in pg_stat_activity.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { isWorkerSql } from '../../postgres/client/worker-role.js';

/** The worker polls at least once a second. Statements that are closer together count as one. */
const minGapMs = 800;
/** One more than the two polls, because a statement may be something else. */
const statementsNeeded = 3;
const timeoutMs = 10_000;
const pollMs = 100;

/** Times are milliseconds on the server's clock. */
export interface WorkerActivity {
  readonly now: number;
  readonly sessions: number;
  /** Null if this role may not see it. */
  readonly lastStatement: number | null;
}

const activitySql = `select extract(epoch from clock_timestamp())::float8 * 1000 as now, count(*)::int as sessions,
    extract(epoch from max(a.state_change))::float8 * 1000 as "lastStatement"
  from pg_stat_activity a where a.application_name like 'pgk master:%' and ${isWorkerSql}`;

export async function readWorkerActivity(client: pg.Client): Promise<WorkerActivity> {
  return (await queryWithTimeout(client, activitySql, [], timeoutMs)).rows[0] as WorkerActivity;
}

/** False if no worker runs as master there, or if it is not seen to poll in time. */
export async function untilWorkerHasPolled(read: () => Promise<WorkerActivity>): Promise<boolean> {
  const { now: started } = await read();
  let [seen, countsFrom] = [0, started];
  for (; ; await delay(pollMs)) {
    const { now, sessions, lastStatement } = await read();
    if (lastStatement !== null && lastStatement >= countsFrom)
      [seen, countsFrom] = [seen + 1, lastStatement + minGapMs];
    if (seen === statementsNeeded) return true;
    if (sessions === 0 || now - started > timeoutMs) return false;
  }
}
