/**
 * Which sessions may be a worker's, as conditions on pg_stat_activity `a`. Any role can choose a worker's
 * application_name and take its locks, so the role is tested too.
 */

const isCurrentRoleSql = 'pg_get_userbyid(a.usesysid) = current_user';
const hasMonitorSql = `pg_has_role(a.usesysid, 'pg_monitor', 'member')`;

/** The current role, or a member of pg_monitor. A command needs no more, and nor does a worker on a witness. */
export const isMonitorSql = `(${isCurrentRoleSql} or ${hasMonitorSql})`;

/**
 * On a node, a worker's role may also terminate sessions and promote the server. Either right is enough here, so
 * that a missing grant hides no worker. The view pgkeeper.status and the functions diagnosis, vote_holder, worker_beside and
 * warn_without_worker repeat this condition.
 */
export const isWorkerSql = `(${isCurrentRoleSql} or ${hasMonitorSql} and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
  or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')))`;

export const isWorkerOnSql = (isWitness: boolean): string => (isWitness ? isMonitorSql : isWorkerSql);

/** A session that can hold a vote. A node may also be the witness of another cluster. */
export const isWorkerSessionSql = `(starts_with(a.application_name, 'pgk ') and ${isWorkerSql}
  or starts_with(a.application_name, 'pgkw ') and ${isMonitorSql})`;

/** The session of a command such as `status`, `explain` or `check`. */
export const isCommandSessionSql = `(a.application_name in ('pgkeeper', 'pgkeeper check') and ${isMonitorSql})`;

/** The current role may terminate the session. Only a superuser may terminate a superuser's. */
export const mayTerminateSql = `exists (select from pg_roles me, pg_roles theirs where me.rolname = current_user and theirs.oid = a.usesysid
  and (me.rolsuper or not theirs.rolsuper and (pg_has_role(theirs.oid, 'usage') or pg_has_role('pg_signal_backend', 'usage'))))`;
