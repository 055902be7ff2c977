/**
 * An overloaded master's worker holds a shared advisory lock in its session on each node, and so does any other worker that
 * lacks CPU time. That needs no login and no write, and commands see it without a session on the master.
 */
import type pg from 'pg';
import { isWorkerSessionSql } from '../client/worker-role.js';

/** 'pgko' */
const lockClass = 0x70676b6f;

/** Selects the application_name of each worker that holds the lock. */
export const overloadedSql = `array(select a.application_name from pg_stat_activity a where ${isWorkerSessionSql}
    and a.pid in (select l.pid from pg_locks l where l.locktype = 'advisory' and l.objsubid = 2 and l.classid = ${lockClass}))`;

const holders = new WeakSet<pg.Client>();

/** Sends a statement only for a change. A failure must not cost the session its vote. */
export function showOverload(client: pg.Client, isOverloaded: boolean): void {
  if (holders.has(client) === isOverloaded) return;
  if (isOverloaded) holders.add(client);
  else holders.delete(client);
  const call = isOverloaded ? 'pg_try_advisory_lock_shared' : 'pg_advisory_unlock_shared';
  client.query(`select ${call}(${lockClass}, 0)`).catch(() => undefined);
}
