/** Cheaper forms of pg_stat_activity. */

const activityWhere = (
  condition: string,
): string => `pg_stat_activity as materialized (select pid, usesysid, application_name, state, state_change, backend_start,
    query_start, backend_type, wait_event_type, wait_event, client_addr, client_port from pg_stat_get_activity(null) where ${condition})`;

/**
 * A CTE that replaces pg_stat_activity in the statements that clients wait for during a failover. Use it as
 * `with ${activitySql} select ...`. It is read once per statement, and skips the catalogs that the view
 * joins. A newly promoted server plans every statement again, and would have to load those catalogs first.
 */
export const activitySql = activityWhere('true');

/**
 * The same without the sessions of applications, unless their commit waits for a standby. A poll goes through
 * these rows ten times.
 */
export const clusterActivitySql = activityWhere(
  `backend_type is distinct from 'client backend' or starts_with(application_name, 'pgk') or wait_event = 'SyncRep'`,
);

/** A condition on pg_stat_activity: a commit waits for a standby, and may have done so for some seconds. */
export const isWaitingCommitSql = `wait_event = 'SyncRep'
  and coalesce(query_start < clock_timestamp() - interval '3 seconds', true)`;
