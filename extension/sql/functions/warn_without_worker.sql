-- A registered node looks protected in node_info, but only its worker protects it. The worker is found by the
-- session in which it publishes its settings on the local server (src/postgres/voting/worker-settings.ts). It has
-- that session before the node is registered. The condition on the role is that of worker_beside.
-- pgkeeper run starts the worker once the node is registered, so its servers get no warning.

create function pgkeeper.warn_without_worker(node_name text, conninfo text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if pgkeeper.ask(conninfo, $query$
    select (exists (select from pg_catalog.pg_stat_activity a
                   where a.application_name like 'pgkeeper T=%'
                     and (pg_catalog.pg_get_userbyid(a.usesysid) = current_user
                          or pg_catalog.pg_has_role(a.usesysid, 'pg_monitor', 'member')
                             and (pg_catalog.pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                                  or pg_catalog.has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute'))))
         or exists (select from pg_catalog.pg_settings s where s.sourcefile like '%/pgkeeper.run.conf'))::text
    $query$, 2000) ->> 'answer' = 'false' then
    raise warning 'no worker runs beside node "%", so automatic failover does not cover it yet', node_name
      using hint = 'On the host of that node, run "systemctl enable --now pgkeeper" or "pgkeeper worker -D DATA_DIRECTORY". '
                   'Then run "pgkeeper status".';
  end if;
end
$$;

comment on function pgkeeper.warn_without_worker(text, text) is 'Raises a warning if no worker is connected to that server.';
