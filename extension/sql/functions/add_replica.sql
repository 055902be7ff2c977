-- Registers a replica: a standby of this cluster that streams under that name, from any server. Its worker
-- points it to its upstream. All checks run before the first change. The lock order is that of add_node.

create function pgkeeper.add_replica(name text, conninfo text, upstream text default null) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts  jsonb;
  logged text := pgkeeper.hide_statement();
  done   text;
  needed integer;
begin
  done := pgkeeper.begin_change('add_replica', conninfo);
  if done is not null then
    return done::boolean;
  end if;
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches the replica, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.node_info) then
    raise exception 'register the master first: no node is registered yet'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register this server with SELECT pgkeeper.add_node(...), then the replica.';
  end if;
  perform pgkeeper.check_node_name(name);
  perform pgkeeper.check_conninfo(name, conninfo);
  perform pgkeeper.check_joining(name, conninfo);
  perform pgkeeper.check_upstream(name, upstream);
  -- Every replica falls back to the master while its upstream is gone, and must not take a node's place there.
  needed := (select count(*) from pgkeeper.node_info) + (select count(*) from pgkeeper.replica_info);
  if needed > least(current_setting('max_wal_senders')::integer, current_setting('max_replication_slots')::integer) then
    raise exception 'no room for replica "%": max_wal_senders and max_replication_slots must be at least %', name, needed
      using errcode = 'configuration_limit_exceeded',
            hint = format('Run: pgkeeper set max_wal_senders=%1$s max_replication_slots=%1$s; then: pgkeeper restart --pending', needed + 10);
  end if;
  facts := pgkeeper.standby_facts(conninfo);
  perform pgkeeper.check_standby_server(name, facts);
  perform pgkeeper.refuse_second_name(name, facts);
  perform pgkeeper.check_database(facts);

  perform from pgkeeper.cluster_state c for update;
  insert into pgkeeper.replica_info (name, conninfo, upstream) values (add_replica.name, add_replica.conninfo, add_replica.upstream);
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, add_replica.name, 'replica-added', format('%s was registered as replica of %s', add_replica.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'upstream', upstream)
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_replica(text, text, text) is
  'Registers a replica: a standby that never votes and is never promoted. It streams from upstream, or from the master if that is NULL.';
