-- Turns a standby node into a replica, without a copy. The master's worker takes it out of the synchronous set
-- and the voters, as after del_node. Replicas that stream from it keep doing so.

create function pgkeeper.make_replica(name text, upstream text default null) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('make_replica', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if exists (select from pgkeeper.replica_info r where r.name = make_replica.name) then
    if (select r.upstream from pgkeeper.replica_info r where r.name = make_replica.name) is not distinct from upstream then
      return false;
    end if;
    raise exception '"%" is a replica already, with another upstream', name
      using errcode = 'object_not_in_prerequisite_state', hint = format('To change that: SELECT pgkeeper.set_upstream(%L, %L);', name, upstream);
  end if;
  perform from pgkeeper.cluster_state c for update;
  if pgkeeper.check_planned_node('make_replica', name) or name = (select c.master from pgkeeper.cluster_state c) then
    raise exception 'node "%" is the master and cannot become a replica', name
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
  end if;
  perform pgkeeper.refuse_last_standby(name);
  insert into pgkeeper.replica_info (name, conninfo, upstream)
    select n.name, n.conninfo, make_replica.upstream from pgkeeper.node_info n where n.name = make_replica.name;
  delete from pgkeeper.node_info n where n.name = make_replica.name;
  delete from pgkeeper.node_plan p where p.name = make_replica.name;
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, make_replica.name, 'made-replica', format('node %s was made a replica of %s', make_replica.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes), 'upstream', upstream)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.make_replica(text, text) is
  'Turns a standby node into a replica. Returns false if it is a replica already; the master is refused.';
