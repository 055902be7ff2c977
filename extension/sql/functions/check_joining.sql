-- Refuses a further node or replica for reasons that need no connection to it.

create function pgkeeper.check_joining(node_name text, conninfo text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  -- A drill has its identifier in the last promotion.
  if (select coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') from pgkeeper.cluster_state c)
     is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the registry in this database belongs to another cluster; it came from a restored dump or a copy'
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Empty it with DELETE FROM pgkeeper.node_info; then register the nodes of this cluster, the master first.';
  end if;
  -- Refuse a second server under a voter's name. Its commits and its vote would count as that voter's.
  if exists (select from pgkeeper.cluster_state c, jsonb_array_elements(c.voters) v
             where v ->> 'name' = node_name and v ->> 'conninfo' <> check_joining.conninfo) then
    raise exception 'node "%" was removed, and its old server is still a voter', node_name
      using errcode = 'object_in_use',
            hint = 'Try again in a moment. If the error persists, the running nodes are not a majority: start another node, or register this one under another name.';
  end if;
end
$$;

comment on function pgkeeper.check_joining(text, text) is 'Refuses the registry of another cluster, and a name that another server still votes under.';
