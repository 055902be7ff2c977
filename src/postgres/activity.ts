/**
 * `with ${activitySql} select ...`: pg_stat_activity for the statements that clients wait for in a failover. It is read once, whatever asks
 * for it, and without the catalogs that the view joins. A server that was just promoted plans every statement anew, and loads those first.
 */
export const activitySql = `pg_stat_activity as materialized (select pid, usesysid, application_name, state, state_change, backend_start,
    backend_type, wait_event_type, wait_event from pg_stat_get_activity(null))`;
