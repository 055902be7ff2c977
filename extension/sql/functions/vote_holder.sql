-- Returns the holder of this server's vote, the advisory lock whose key is the system identifier. A worker is
-- shown by its node name. Any role can take the lock under any application_name, so a session of another role
-- is shown by its pid and role.

create function pgkeeper.vote_holder() returns text
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select case when pg_get_userbyid(a.usesysid) = current_user or pg_has_role(a.usesysid, 'pg_monitor', 'member')
      and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
           or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute'))
    then coalesce((select n.name from pgkeeper.node_info n
                   where left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
                   order by n.seqno limit 1),
                  a.application_name)
    else format('process %s of role %s', a.pid, a.usename) end
  from pg_locks l join pg_stat_activity a using (pid)
  where l.locktype = 'advisory' and l.granted and l.mode = 'ExclusiveLock' and l.objsubid = 1
    and ((l.classid::bigint << 32) | l.objid::bigint) = (select c.system_identifier from pg_control_system() c)
  limit 1
$$;

comment on function pgkeeper.vote_holder() is 'Name of the node whose worker holds this server''s vote.';
