/** Statements that wait on the server. That saves a round trip for each look, and the worker's CPU time. */
import { clusterActivitySql } from './activity.js';
import { waitsForWalSql } from './observation.js';

export const stepMs = 2;

/**
 * Defines the table `steps`, with one row for each evaluation of `condition`. It ends when `is_met` is true or
 * `timeoutMs` has passed. Both arguments are SQL.
 *
 * A subquery in the condition must refer to `step`, or PostgreSQL runs it only once. A standby that has WAL to
 * replay gets one evaluation, because the statement's snapshot could hold up the replay.
 */
export const stepsSql = (
  condition: string,
  timeoutMs: string,
): string => `with recursive ${clusterActivitySql},
  steps (step, is_met) as (select 0, false
    union all select step + 1, coalesce(${condition}, false) from steps where case
      when step = 0 then true
      when is_met or clock_timestamp() >= statement_timestamp() + ${timeoutMs} * interval '1 ms' then false
      when pg_is_in_recovery() and not ${waitsForWalSql} then false
      else pg_sleep(${stepMs / 1000}) is not null end)`;
