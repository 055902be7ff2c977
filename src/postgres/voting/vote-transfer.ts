/**
 * Moves a vote from one backend to another of the same worker, so that it is never free in between. The new
 * backend waits for the lock, and a third session then terminates the old one. PostgreSQL grants a released
 * lock to its first waiter in the same step, so no other worker's try can come between.
 *
 * There is nothing else to move: a session that holds a vote has no resignation or notice (votes.ts).
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';

/** A pid alone is not enough: it may have been reused, or belong to another server at the same address. */
export interface Backend {
  readonly pid: number;
  readonly started: string;
}

export interface Connection {
  readonly client: pg.Client;
  readonly backend: Backend;
}

export interface HeldVote {
  readonly holder: Backend;
  /** The cluster's system identifier on a witness, null on a node. */
  readonly key: string | null;
  /** The idle_session_timeout that was set with the vote. */
  readonly ttlMs: number;
}

/** `kept`: the old backend was left alone. `lost`: it does not hold the vote any more. */
export type Transfer = 'moved' | 'kept' | 'lost';

const startedSql = 'extract(epoch from backend_start)::text';

/** Returns the session's own Backend. */
export const backendSql = `select pid, ${startedSql} as started from pg_stat_get_activity(pg_backend_pid())`;

/** The session's lock_timeout bounds the wait. */
const waitSql = `select set_config('idle_session_timeout', $2, false),
  pg_advisory_lock(coalesce($1::bigint, (pg_control_system()).system_identifier))`;

/**
 * $1 and $2 are the old backend, $3 and $4 the new one. pg_blocking_pids() lists the holder and all earlier
 * waiters. So if it lists only the old backend, that one holds the vote and the new one is next.
 */
const terminateSql = `with facts as materialized (select
    (select state from pg_stat_get_activity($1) where ${startedSql} = $2) as state,
    (select pg_blocking_pids(pid) from pg_stat_get_activity($3) where ${startedSql} = $4) as blockers)
  select state is null as gone, blockers = '{}' as early,
    case when state = 'idle' and blockers = array[$1::int] then pg_terminate_backend($1) else false end as terminated
  from facts`;

interface Check {
  readonly gone: boolean;
  /** The new backend does not wait yet, or not any more. */
  readonly early: boolean | null;
  readonly terminated: boolean;
}

/**
 * Unless the result is `moved`, the caller must close `next`, which may hold the lock or wait for it. Rejects
 * if `helper` fails, and the old backend may then have been terminated.
 */
export async function transferVote(vote: HeldVote, next: Connection, helper: pg.Client): Promise<Transfer> {
  let isGranted: boolean | undefined;
  const waited = next.client.query(waitSql, [vote.key, String(vote.ttlMs)]).then(
    () => (isGranted = true),
    () => (isGranted = false),
  );
  const values = [vote.holder.pid, vote.holder.started, next.backend.pid, next.backend.started];
  for (; ; await delay(1)) {
    const [check] = (await helper.query<Check>(terminateSql, values)).rows;
    if (check?.terminated === true) return (await waited) ? 'moved' : 'lost';
    // A lock that was granted in any other way may have been free, and another worker may have held it.
    if (check?.gone === true || isGranted === true) return 'lost';
    if (check?.early !== true || isGranted === false) return 'kept';
  }
}
