-- Returns the configured synchronous_standby_names: the value that the master's worker recorded, or else this
-- server's setting. The worker's commit hold (pgkeeper_hold) does not count as configured, and neither does the default
-- list of add_node before it is in force.

create function pgkeeper.sync_wish() returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce((select nullif(btrim(c.sync_wish), '') from pgkeeper.cluster_state c
                   where c.sync_wished > 0 or c.sync_wish not like 'ANY % (*)'),
                  case when current_setting('synchronous_standby_names') ~ '(^|[^A-Za-z0-9_$])pgkeeper_hold($|[^A-Za-z0-9_$])' then ''
                       else current_setting('synchronous_standby_names') end)
$$;

comment on function pgkeeper.sync_wish() is 'The configured synchronous_standby_names.';
