/** Ends the client sessions that could hold up replay or a promotion. */
import { isCommandSessionSql, isWorkerSessionSql } from '../client/worker-role.js';
import { activitySql } from './activity.js';
import { isOperatorsLock, resumeLockClass } from './operator-lock.js';
import { isFailoverRequest } from './questions.js';
import type { SessionContext } from './session-context.js';

const isResume = isOperatorsLock(resumeLockClass, 'pgkeeper.resume(boolean)');

/**
 * Terminates client sessions. It spares the workers' sessions, and an operator's session that requested the
 * failover or resume. It spares idle sessions on a standby, because they do not block replay and they survive
 * the promotion. It also spares pgkeeper's commands there: their statements are short, and they would report
 * the standby as unreachable while an operator asks why an election is blocked. Only a superuser can terminate a superuser's session.
 *
 * With $1 = false it ends none. The array keeps PostgreSQL from going through all locks once for each session.
 */
const endSessionsSql = `with ${activitySql} select count(pg_terminate_backend(pid)) from pg_stat_activity a
  where $1 and backend_type = 'client backend' and pid <> pg_backend_pid() and not ${isWorkerSessionSql}
    and not (pg_is_in_recovery() and (state is not distinct from 'idle' or ${isCommandSessionSql}))
    and exists (select from pg_roles me, pg_roles theirs where me.rolname = current_user and theirs.oid = usesysid
      and (me.rolsuper or not theirs.rolsuper))
    and pid <> all (array(select l.pid from pg_locks l where l.pid is not null and (${isFailoverRequest} or ${isResume})))`;

export async function endSessions(
  { client }: SessionContext,
  purpose: 'end' | 'plan' = 'end',
): Promise<void> {
  await client.query({ name: 'end_sessions', text: endSessionsSql, values: [purpose === 'end'] });
}
