-- Refuses a change after which zone_mode = strict would make commits wait. The change gives a node a zone, or
-- takes that node away. The node need not be registered yet. While commits wait already, any change is allowed.

create function pgkeeper.refuse_one_zone(node text, zone text, stays boolean) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  way_out   constant text := 'run: pgkeeper set pg_keeper.zone_mode=auto';
  state     record;
  before    record;
  after     record;
  own_list  boolean := pgkeeper.sync_wish() not like '%(*)';
  -- `*` and its name make a new node a member.
  is_listed boolean := pgkeeper.sync_wish() like '%*%' or strpos(pgkeeper.sync_wish(), node) > 0;
  is_auto   boolean := coalesce(lower(nullif(current_setting('pg_keeper.auto_sync', true), '')) ~ '^ *(on|t|y|1)',
                                (select c.sync_wish like 'ANY % (*)' from pgkeeper.cluster_state c));
begin
  if lower(current_setting('pg_keeper.zone_mode', true)) is distinct from 'strict' then
    return;
  end if;
  select c.master, c.sync_wished, c.sync_needed, c.sync_members into state from pgkeeper.cluster_state c;
  select count(z.zone) > 0 as has_zones,
         count(*) filter (where z.zone <> home.zone and n.name = any (state.sync_members)
                            and n.name in (select r.application_name from pg_stat_replication r)) > 0 as is_served
    into before
    from pgkeeper.node_info n
    left join pgkeeper.zones z on z.name = n.name
    left join pgkeeper.zones home on home.name = state.master;
  if before.has_zones and state.sync_wished > 0 and not before.is_served then
    return;
  end if;
  if has_table_privilege('pg_file_settings', 'select') and has_function_privilege('pg_show_all_file_settings()', 'execute') then
    own_list := own_list or exists (select from pg_file_settings f
      where lower(f.name collate "C") = 'synchronous_standby_names' and f.sourcefile not like '%postgresql.auto.conf');
  end if;
  with nodes as (
    select n.name, z.zone, n.name = any (state.sync_members) and state.sync_needed > 0 as is_member,
           n.name in (select r.application_name from pg_stat_replication r) as streams
      from pgkeeper.node_info n left join pgkeeper.zones z on z.name = n.name where n.name <> node
    union all
    select node, refuse_one_zone.zone, is_listed,
           node in (select r.application_name from pg_stat_replication r) or node not in (select n.name from pgkeeper.node_info n)
      where stays)
  select count(*) as nodes, count(n.zone) > 0 as has_zones,
         count(*) filter (where n.zone <> home.zone and n.streams) as away,
         count(*) filter (where n.zone <> home.zone and n.streams and n.is_member) as members_away,
         count(*) filter (where n.is_member and (n.zone <> home.zone) is not true) as members_at_home
    into after
    from nodes n left join nodes home on home.name = state.master;
  if not after.has_zones
     or state.sync_wished = 0 and (after.nodes < 2 or not is_auto) then
    return;
  elsif stays and zone is null then
    raise exception 'zone_mode is strict, so node "%" needs a zone: as master, it would make every commit wait', node
      using errcode = 'object_not_in_prerequisite_state',
            hint = case when node in (select n.name from pgkeeper.node_info n union all select r.name from pgkeeper.replica_info r)
                        then 'Give it one with pgkeeper zone; or '
                        else 'Give it one with --zone, or with set_zone in the same statement; or ' end || way_out;
  elsif not before.has_zones and after.away = 0 then
    raise exception 'zone_mode is strict, and every commit would wait as soon as one node has a zone'
      using errcode = 'object_not_in_prerequisite_state', hint = 'First ' || way_out || '; give each node its zone; then set strict again.';
  -- auto_sync follows the zones. An operator's own list keeps its members and its count.
  elsif after.away = 0
        or own_list and state.sync_wished > 0
           and (after.members_away = 0 or after.members_at_home >= state.sync_wished) then
    raise exception 'zone_mode is strict, and every commit would wait: no standby outside the zone of "%" would have to confirm it', state.master
      using errcode = 'object_not_in_prerequisite_state', hint = 'Add a node in another zone first, or ' || way_out;
  end if;
end
$$;

comment on function pgkeeper.refuse_one_zone(text, text, boolean) is
  'Raises an error if zone_mode = strict would make commits wait after this change. Internal.';
