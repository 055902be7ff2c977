/**
 * How a command follows the warming of a switchover's target. The progress is the application_name of a session
 * on the master, which needs no write. The outcome is an event.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { isWorkerSql } from '../client/worker-role.js';
import type { WarmingProgress } from '../upkeep/warm-cache.js';

export function formatWarmingNotice(request: number, { doneBytes, totalBytes }: WarmingProgress): string {
  return `pgkeeper warming ${request} ${doneBytes} ${totalBytes}`;
}

export interface WarmingReport {
  /** Null while no warming runs. Its total is 0 until the master has listed its buffers. */
  readonly progress: WarmingProgress | null;
  /** The sentence of the event that ended the warming, or null. */
  readonly outcome: string | null;
}

/** The outcome follows the start of the request's switchover. Only the newest events are searched. */
const reportSql = `with recent as (select id, code, sentence, details from pgkeeper.events order by id desc limit 200)
  select (select a.application_name from pg_stat_activity a
          where a.application_name ~ ('^pgkeeper warming ' || $1 || ' [0-9]+ [0-9]+$') and ${isWorkerSql} limit 1) as notice,
    (select sentence from recent where code in ('target-warmed', 'target-not-warmed')
       and id > (select min(id) from recent where code = 'switchover-started' and details ->> 'request' = $1)
     order by id limit 1) as outcome`;

export async function readWarming(
  client: pg.Client,
  request: number,
  timeoutMs: number,
): Promise<WarmingReport> {
  const { rows } = await queryWithTimeout(client, reportSql, [String(request)], timeoutMs);
  const { notice, outcome } = rows[0] as { readonly notice: string | null; readonly outcome: string | null };
  const [doneBytes = 0, totalBytes = 0] = notice?.split(' ').slice(3).map(Number) ?? [];
  return { progress: notice === null ? null : { doneBytes, totalBytes }, outcome };
}
