-- Handles every change of node_info, by a function or manual. It either refuses the change, or copies it into
-- cluster_state, which raises the version once per transaction and notifies the workers.
-- The row is locked before it is read, so two transactions never start from the same version.

create function pgkeeper.node_info_changed() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if tg_table_name in ('node_info', 'witness_info', 'replica_info') then
    perform pgkeeper.refuse_edit_by_hand(split_part(tg_table_name, '_', 1), tg_op, to_jsonb(old), to_jsonb(new));
    -- Check only a changed conninfo: rows stored by an earlier release must stay usable and restorable.
    if tg_op = 'UPDATE' and new.conninfo <> old.conninfo then
      perform pgkeeper.check_conninfo(new.name, new.conninfo);
    end if;
  elsif tg_op = 'INSERT' and current_setting('check_function_bodies') = 'off'
        and current_query() collate "C" ~ '(COPY|INSERT INTO) pgkeeper[.]' then
    -- That is how a dump loads its rows. They would apply to the nodes of the same names.
    if exists (select from pgkeeper.cluster_state c, pg_control_system() s
               where c.master is not null and coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') = s.system_identifier::text) then
      raise exception 'pgkeeper.% cannot be restored into a running cluster', tg_table_name
        using errcode = 'object_not_in_prerequisite_state', hint = 'Leave out the schemas of pgkeeper: pg_dump -N ''pgkeeper*''.';
    end if;
  end if;
  perform from pgkeeper.cluster_state c for update;
  -- nextval logs 32 values ahead, which the next master would skip. setval logs the exact one.
  if tg_table_name like '%info' and tg_op = 'INSERT' and has_sequence_privilege('pgkeeper.node_info_seqno_seq', 'update')
     and has_sequence_privilege('pgkeeper.node_info_seqno_seq', 'select') then
    perform setval('pgkeeper.node_info_seqno_seq', s.last_value, s.is_called) from pgkeeper.node_info_seqno_seq s;
  end if;
  if tg_table_name = 'node_info' and tg_level = 'ROW' then
    perform pgkeeper.forget_replication_host(to_jsonb(old), to_jsonb(new));
  end if;
  if tg_table_name = 'replica_info' and tg_op in ('INSERT', 'UPDATE') then
    -- A restore may load a replica before its upstream. The cluster state has no master then.
    if (select c.master is not null from pgkeeper.cluster_state c) then
      perform pgkeeper.check_upstream(new.name, new.upstream);
    end if;
  elsif tg_table_name in ('node_info', 'replica_info') and tg_op <> 'UPDATE' then
    -- This is done here because a worker of 0.2.0 that adopts a witness's cluster state writes only the nodes.
    -- A node replaces the replica of its name, and the replicas go with the last node.
    delete from pgkeeper.replica_info r
      where r.name in (select n.name from pgkeeper.node_info n) and tg_op = 'INSERT' or not exists (select from pgkeeper.node_info);
    -- A replica whose upstream was removed streams from the master.
    update pgkeeper.replica_info r set upstream = null
      where tg_op <> 'INSERT'
        and r.upstream not in (select n.name from pgkeeper.node_info n union all select o.name from pgkeeper.replica_info o);
  end if;
  -- A zone goes with its server. It stays when a node becomes a replica, and the other way round.
  -- A forced failover leaves the zones of the lost servers for their return. Those go with the last node.
  if tg_table_name in ('node_info', 'witness_info', 'replica_info') and tg_op in ('DELETE', 'TRUNCATE') then
    delete from pgkeeper.zones z where (z.name = to_jsonb(old) ->> 'name' or tg_op = 'TRUNCATE' or not exists (select from pgkeeper.node_info))
      and z.name not in (
      select n.name from pgkeeper.node_info n union all select w.name from pgkeeper.witness_info w
      union all select r.name from pgkeeper.replica_info r);
  end if;
  update pgkeeper.cluster_state c set nodes = pgkeeper.registry_json(), version = pgkeeper.next_version(c.version);
  return null;
end
$$;

comment on function pgkeeper.node_info_changed() is 'Copies node_info into cluster_state and raises the version.';

create trigger changed after insert or delete on pgkeeper.node_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger updated after update on pgkeeper.node_info
  for each row when (old is distinct from new) execute function pgkeeper.node_info_changed();

comment on trigger updated on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.node_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.node_info is 'Copies the change into cluster_state.';
