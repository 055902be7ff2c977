-- A further node or a replica must be a standby of this cluster that receives WAL under its name.

create function pgkeeper.check_standby_server(node_name text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  ours   text;
  -- Server addresses that only this host can use; '' is a socket. 127.0.1.1 is not among them: Debian gives
  -- it to the host's own name, which works from other hosts too.
  here   constant text := '^$|^127\.0\.0\.|^::1:';
begin
  if (facts ->> 'same_server')::boolean then
    raise exception 'the conninfo leads to this server, which is the master "%"', (select n.name from pgkeeper.node_info n where n.is_master)
      using errcode = 'duplicate_object', hint = 'Give the conninfo of the standby.';
  elsif facts ->> 'identifier' is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the server belongs to another cluster: its system identifier is %, here it is %',
        facts ->> 'identifier', (select c.system_identifier from pg_control_system() c)
      using errcode = 'object_not_in_prerequisite_state', hint = 'Only physical standbys of this server can be nodes; make one with pg_basebackup.';
  elsif not (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is not a standby: it has left recovery and takes writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make it a standby of this server (pg_rewind or pg_basebackup), then try again.';
  elsif facts -> 'receiver' = 'null' then
    raise exception 'the server is a standby but receives no WAL'
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set primary_conninfo there, with application_name=%s, and see its log.', node_name);
  elsif facts #>> '{receiver,conninfo}' is null then
    raise exception 'the user of the conninfo may not see the application_name of the standby'
      using errcode = 'insufficient_privilege', hint = 'Grant that user pg_monitor (see deploy/grants.sql).';
  elsif pgkeeper.receiver_name(facts #>> '{receiver,conninfo}') is distinct from node_name then
    raise exception 'the server streams as "%", not as "%"', pgkeeper.receiver_name(facts #>> '{receiver,conninfo}'), node_name
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set application_name=%s in its primary_conninfo and reload it, or register it under its current application_name.', node_name);
  end if;
  if facts ->> 'address' !~ here then
    select n.conninfo into ours from pgkeeper.node_info n where n.is_master;
    if pgkeeper.server_facts(ours) ->> 'address' ~ here then
      raise exception 'this master is registered with a conninfo that works on this host only, and the standby is on another host'
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('First give the master a conninfo that every host can use: UPDATE pgkeeper.node_info SET conninfo = ''host=ADDRESS ...'' WHERE name = %L;',
                            (select n.name from pgkeeper.node_info n where n.is_master));
    end if;
  end if;
end
$$;

comment on function pgkeeper.check_standby_server(text, jsonb) is 'Refuses a server that is not a streaming standby of this cluster.';
