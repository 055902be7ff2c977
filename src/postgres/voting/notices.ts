/**
 * The SQL for notices (core/lease/notice.ts). A renewal checks for notices, and may terminate sessions that
 * keep one too long.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { isWorkerOnSql, mayTerminateSql } from '../client/worker-role.js';
import type { SessionContext } from './session-context.js';
import { checkPid, signalLockKeys } from './votes.js';

/**
 * Any role can take any advisory lock, so only workers' locks count. The join on pid excludes prepared
 * transactions: their locks have a null pid, for which pg_stat_get_activity() returns every session.
 */
const giversSql = ({ witness }: SessionContext): string => `from pg_locks l, pg_stat_get_activity(l.pid) a
  where l.locktype = 'advisory' and l.objsubid = 2 and l.classid = $1::int and l.objid = $2::int and l.granted
    and a.pid = l.pid and ${isWorkerOnSql(witness !== null)}`;

/** Trying to take the lock would be cheaper, but would miss a notice in another database (P4). */
const renewSql = (session: SessionContext): string =>
  `select pg_backend_pid() as pid, exists (select ${giversSql(session)}) as found`;

/** A notice whose session may not be terminated stays until it is withdrawn. */
const endSql = (session: SessionContext): string =>
  `select pg_terminate_backend(a.pid) ${giversSql(session)} and ${mayTerminateSql}`;

/** Polls 2 ms apart. A worker whose session was terminated needs at least 10 ms to give notice again. */
const endPolls = 5;

/** Whether another worker has given notice to this worker on that server. */
export async function hasNotice(session: SessionContext): Promise<boolean> {
  const { rows } = await session.client.query<{ pid: number; found: boolean }>({
    name: 'renew',
    text: renewSql(session),
    values: signalLockKeys(session, 'notice', session.ownName),
  });
  checkPid(session, rows[0]?.pid ?? -1);
  return rows[0]?.found !== false;
}

/** Terminates the sessions that hold a notice to this worker. Returns true when no notice is left. */
export async function endNotices(session: SessionContext): Promise<boolean> {
  const keys = signalLockKeys(session, 'notice', session.ownName);
  if ((await session.client.query(endSql(session), keys)).rowCount === 0) return false;
  for (let poll = 0; poll < endPolls; poll++) {
    await delay(2);
    if (!(await hasNotice(session))) return true;
  }
  return false;
}
