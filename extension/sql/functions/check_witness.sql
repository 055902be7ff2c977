-- A witness must be outside this cluster, accept writes and support idle_session_timeout. Its role must be
-- able to see when the server last started or recovered from a crash, and to create the witness's table.

create function pgkeeper.check_witness(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if facts ->> 'identifier' = (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the conninfo leads to a member of this cluster, which is already a voter'
      using errcode = 'duplicate_object', hint = 'Use a server outside this cluster. To register a standby of this cluster, use pgkeeper.add_node.';
  elsif (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is a standby, and a witness must accept writes to store the cluster state'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Use a server that is not a standby.';
  elsif (facts ->> 'version')::integer < 140000 then
    raise exception 'the server is older than PostgreSQL 14 and lacks idle_session_timeout, which a witness needs'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Use a server with PostgreSQL 14 or newer.';
  elsif not (facts ->> 'sees_birth')::boolean then
    raise exception 'the user of the conninfo may not see when the server was started'
      using errcode = 'insufficient_privilege', hint = 'On the witness: GRANT pg_monitor TO that user.';
  elsif not (facts ->> 'may_keep')::boolean then
    raise exception 'the user of the conninfo may not store the cluster state in database "%" of the witness', facts ->> 'database'
      using errcode = 'insufficient_privilege',
            hint = 'On the witness: GRANT CREATE ON DATABASE ... TO that user, so that it can create the schema pgkeeper_witness. '
                   'If that schema already exists, connect as the user that owns it.';
  end if;
  select w.name into other from pgkeeper.witness_info w
    where w.system_identifier = facts ->> 'identifier' and w.timeline = (facts ->> 'timeline')::integer and w.address = facts ->> 'address';
  if found then
    raise exception 'the server is registered already, as witness "%"', other
      using errcode = 'duplicate_object', hint = format('One server has one vote. To add it under another name, remove it first: SELECT pgkeeper.del_witness(%L);', other);
  end if;
end
$$;

comment on function pgkeeper.check_witness(jsonb) is 'Refuses a server that cannot be a witness of this cluster.';
