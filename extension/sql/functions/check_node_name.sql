-- Refuses a name that is not a valid application_name, is reserved, or is already registered.

create function pgkeeper.check_node_name(node_name text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if node_name is null or btrim(node_name) = '' then
    raise exception 'node_name must not be %', case when node_name is null then 'NULL' else 'empty' end
      using errcode = case when node_name is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give the application_name that the node has in its primary_conninfo, such as ''n2''.';
  elsif octet_length(node_name) > 63 then
    raise exception 'node_name is % bytes long, at most 63 are possible', octet_length(node_name)
      using errcode = 'name_too_long', hint = 'PostgreSQL truncates application_name to 63 bytes.';
  elsif node_name !~ '^[ -~]+$' then
    raise exception 'node_name may contain printable ASCII characters only'
      using errcode = 'invalid_parameter_value', hint = 'PostgreSQL replaces other characters in application_name, so the standby could not be recognised.';
  elsif node_name = '*' or lower(node_name collate "C") = 'pgkeeper_hold' then
    raise exception 'node_name "%" is reserved', node_name
      using errcode = 'reserved_name', hint = 'It has a special meaning in synchronous_standby_names.';
  end if;
  select w.name into other from pgkeeper.witness_info w where lower(w.name collate "C") = lower(node_name collate "C");
  if found then
    raise exception 'witness "%" is registered already', other
      using errcode = 'duplicate_object', hint = 'Names must be unique among nodes and witnesses. Choose another name, or remove the witness with pgkeeper.del_witness.';
  end if;
  select r.name into other from pgkeeper.replica_info r where lower(r.name collate "C") = lower(node_name collate "C");
  if found then
    raise exception 'replica "%" is registered already', other
      using errcode = 'duplicate_object',
            hint = format('Choose another name. To turn the replica into a node: SELECT pgkeeper.make_node(%L);', other);
  end if;
  select n.name into other from pgkeeper.node_info n where lower(n.name collate "C") = lower(node_name collate "C");
  if other = node_name then
    raise exception 'node "%" is registered already', other
      using errcode = 'duplicate_object', hint = format('To change its conninfo: UPDATE pgkeeper.node_info SET conninfo = ''...'' WHERE name = %L;', other);
  elsif other is not null then
    raise exception 'node "%" differs only in case from the registered node "%"', node_name, other
      using errcode = 'duplicate_object', hint = 'synchronous_standby_names compares names ignoring case; choose another name.';
  end if;
end
$$;

comment on function pgkeeper.check_node_name(text) is 'Refuses a name that cannot be registered.';
