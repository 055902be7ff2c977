-- Refuses a standby that is registered under another name. A server streams under one name only. It can
-- therefore only be the duplicate of a node or replica that does not stream from this server now.

create function pgkeeper.refuse_second_name(node_name text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  other  record;
  theirs jsonb;
begin
  for other in
    select s.name, s.conninfo, s.kind
    from (select n.name, n.conninfo, 'node' as kind from pgkeeper.node_info n where not n.is_master
          union all select r.name, r.conninfo, 'replica' from pgkeeper.replica_info r) s
    where s.name <> node_name
      and not exists (select from pg_stat_replication r where r.application_name = s.name and r.state = 'streaming')
  loop
    theirs := pgkeeper.ask(other.conninfo, 'select pg_catalog.json_build_object(''started'','
      ' extract(epoch from pg_catalog.pg_postmaster_start_time())::text, ''port'', pg_catalog.current_setting(''port''))::text', 2000);
    if (theirs ->> 'answer')::jsonb -> 'started' = facts -> 'started' and (theirs ->> 'answer')::jsonb -> 'port' = facts -> 'port' then
      raise exception 'the server is registered already, as "%"', other.name
        using errcode = 'duplicate_object',
              hint = case other.kind when 'node' then format('Remove it under that name first: SELECT pgkeeper.del_node(%L);', other.name)
                                     else format('Remove it under that name first: SELECT pgkeeper.del_replica(%L);', other.name) end;
    end if;
  end loop;
end
$$;

comment on function pgkeeper.refuse_second_name(text, jsonb) is 'Refuses a standby that is registered under another name.';
