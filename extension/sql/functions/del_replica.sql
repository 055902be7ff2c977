-- Removes a replica. Its server keeps running, and its worker stops managing it. The replicas that streamed
-- from it go to the master (triggers/node_info_changed.sql).

create function pgkeeper.del_replica(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('del_replica', null);
  if done is not null then
    return done::boolean;
  end if;
  if name is null then
    raise exception 'the replica to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.replica_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.replica_info r where r.name = del_replica.name) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  delete from pgkeeper.replica_info r where r.name = del_replica.name;
  delete from pgkeeper.node_state s where s.name = del_replica.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, del_replica.name, 'replica-removed', format('%s is no longer a replica', del_replica.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.del_replica(text) is 'Removes a replica: true if removed, false if unknown.';
