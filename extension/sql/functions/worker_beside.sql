-- Does that node's worker have a session on this server? The session is found by its application_name, which
-- is truncated to 63 bytes. Any role can choose that name, so the role is tested too, as in
-- src/postgres/client/worker-role.ts.

create function pgkeeper.worker_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (select from pg_stat_activity a
                 where a.application_name like 'pgk %'
                   and (pg_get_userbyid(a.usesysid) = current_user or pg_has_role(a.usesysid, 'pg_monitor', 'member')
                        and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                             or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')))
                   and left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || node, 63) = a.application_name)
$$;

comment on function pgkeeper.worker_beside(text) is 'Does the worker of that node have a session on this server?';
