-- Turns a replica into a node, without a copy. The server must pass the checks of add_node. The master's
-- worker then makes it a voter. Replicas that stream from it keep doing so.

create function pgkeeper.make_node(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  conninfo text;
  upstream text;
  facts    jsonb;
  done     text;
begin
  done := pgkeeper.begin_change('make_node', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if exists (select from pgkeeper.node_info n where n.name = make_node.name) then
    return false;
  end if;
  conninfo := pgkeeper.check_replica('make_node', name);
  perform pgkeeper.check_joining(name, conninfo);
  facts := pgkeeper.standby_facts(conninfo);
  if facts ->> 'delay' <> '0' then
    raise exception 'replica "%" is delayed by %, and a node must replay WAL at once', name, facts ->> 'delay'
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'On that server: ALTER SYSTEM SET recovery_min_apply_delay = 0; SELECT pg_reload_conf(); try again when it has caught up.';
  end if;
  select r.upstream into upstream from pgkeeper.replica_info r where r.name = make_node.name;
  if upstream <> (select c.master from pgkeeper.cluster_state c) then
    raise exception 'replica "%" streams from "%", and a node must stream from the master', name, upstream
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Point it to the master first, then try again: SELECT pgkeeper.set_upstream(%L, NULL);', name);
  end if;
  perform pgkeeper.check_standby_node(name, conninfo, facts);
  perform pgkeeper.refuse_beside_lost_node();
  perform pgkeeper.refuse_one_zone(name, (select z.zone from pgkeeper.zones z where z.name = make_node.name), true);
  perform pgkeeper.check_database(facts);
  perform pgkeeper.warn_without_worker(name, conninfo);

  perform from pgkeeper.cluster_state c for update;
  -- The trigger deletes the replica of this name.
  insert into pgkeeper.node_info (name, conninfo) values (make_node.name, conninfo);
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, make_node.name, 'made-node', format('replica %s was made a node', make_node.name),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.make_node(text) is 'Turns a replica into a node. Returns false if it is a node already.';
