/** Which sessions may be a worker's. Any role can choose a worker's application_name and take its locks. */

/**
 * A condition on pg_stat_activity `a`: its role is the current one, or has pg_monitor as every worker's role
 * has. The view pgkeeper.status and the functions vote_holder and worker_beside repeat this condition.
 */
export const isWorkerSql = `(pg_get_userbyid(a.usesysid) = current_user or pg_has_role(a.usesysid, 'pg_monitor', 'member'))`;

/**
 * A condition on pg_stat_activity `a`. Any role can choose a worker's application_name, so the role is tested
 * too.
 */
export const isWorkerSessionSql = `(a.application_name ~ '^pgkw? ' and ${isWorkerSql})`;

/** A condition on pg_stat_activity `a`: the session of a command such as `status`, `explain` or `check`. */
export const isCommandSessionSql = `(a.application_name in ('pgkeeper', 'pgkeeper check') and ${isWorkerSql})`;
