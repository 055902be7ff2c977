/**
 * The SQL for notices (core/lease/notice.ts). A renewal checks for notices, and may terminate sessions that
 * keep one too long.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { isWorkerSql } from '../client/worker-role.js';
import type { SessionContext } from './session-context.js';
import { checkPid, signalLockKeys } from './votes.js';

/**
 * Any role can take any advisory lock, so only workers' locks count. The join on pid excludes prepared
 * transactions: their locks have a null pid, for which pg_stat_get_activity() returns every session.
 */
const giversSql = `from pg_locks l, pg_stat_get_activity(l.pid) a
  where l.locktype = 'advisory' and l.objsubid = 2 and l.classid = $1::int and l.objid = $2::int and l.granted
    and a.pid = l.pid and ${isWorkerSql}`;

/** Trying to take the lock would be cheaper, but would miss a notice in another database (P4). */
const renewSql = `select pg_backend_pid() as pid, exists (select ${giversSql}) as found`;

/**
 * Only a superuser can terminate a superuser's session. Otherwise that notice stays until it is withdrawn.
 */
const endSql = `select pg_terminate_backend(a.pid) ${giversSql}
  and exists (select from pg_roles me, pg_roles theirs where me.rolname = current_user and theirs.oid = a.usesysid
    and (me.rolsuper or not theirs.rolsuper and (pg_has_role(theirs.oid, 'usage') or pg_has_role('pg_signal_backend', 'usage'))))`;

/** Polls 2 ms apart. A worker whose session was terminated needs at least 10 ms to give notice again. */
const endPolls = 5;

/** Whether another worker has given notice to this worker on that server. */
export async function hasNotice(session: SessionContext): Promise<boolean> {
  const { rows } = await session.client.query<{ pid: number; found: boolean }>({
    name: 'renew',
    text: renewSql,
    values: signalLockKeys(session, 'notice', session.ownName),
  });
  checkPid(session, rows[0]?.pid ?? -1);
  return rows[0]?.found !== false;
}

/** Terminates the sessions that hold a notice to this worker. Returns true when no notice is left. */
export async function endNotices(session: SessionContext): Promise<boolean> {
  const keys = signalLockKeys(session, 'notice', session.ownName);
  if ((await session.client.query(endSql, keys)).rowCount === 0) return false;
  for (let poll = 0; poll < endPolls; poll++) {
    await delay(2);
    if (!(await hasNotice(session))) return true;
  }
  return false;
}
