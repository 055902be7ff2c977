/** Refuses work that only a master with its lease can finish. SQL objects before 0.7.0 do not check that. */
import { pollUntil } from '../../poll-until.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { hasPermitsSql } from '../../postgres/voting/observation.js';
import { refused } from '../../terminal/exit-codes.js';
import { regainLeaseAdvice } from '../../text/lease-advice.js';
import type { Session } from '../connection/session.js';
import { sqlFailure } from '../connection/sql-failure.js';

/** A worker that has just started needs a moment for its votes. */
const wait = { everyMs: 100, timeoutMs: 3000 };
const queryTimeoutMs = 15_000;

/** The lease of a worker that has left is about to end. */
const lacksLeaseSql = `select where case when ${hasPermitsSql} then
  case current_setting('pg_keeper.permit_state', true)::json ->> 'state' when 'in-use' then true
    when 'ready' then not exists (select from pg_stat_activity where application_name like 'pgk master:%') end end`;

/** A server without a permit passes. */
export async function requireLease(
  { client }: Session,
  command: string,
  ...hints: readonly string[]
): Promise<void> {
  const passes = (): Promise<boolean> =>
    queryWithTimeout(client, lacksLeaseSql, [], queryTimeoutMs).then(
      ({ rows }) => rows.length === 0,
      (error: unknown) => Promise.reject(sqlFailure(error)),
    );
  if ((await pollUntil(wait, passes)) === null)
    throw refused(`${command}: the master has no lease, so nothing was changed`, [
      regainLeaseAdvice(),
      ...hints,
    ]);
}
