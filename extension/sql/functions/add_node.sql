-- Registers a node. The first node is the master. Each later node is a standby that streams from it.
-- All checks run before the first change, so a refused node leaves nothing behind. The conninfo appears in no
-- message, and a failing statement is not logged.
-- Lock order: (1) node_info, in a mode that blocks other add_node and del_node calls but not a worker's
-- update, held during the network checks; (2) the row of cluster_state; (3) rows of node_info. A worker takes
-- the last two in the same order.

create function pgkeeper.add_node(node_name text, conninfo text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts     jsonb;
  first     boolean;
  own       text := nullif(current_setting('pg_keeper.node_name', true), '');
  identity  text;
  promotion uuid := gen_random_uuid();
  logged    text := pgkeeper.hide_statement();
  done      text;
  is_unset  boolean := coalesce(current_setting('pg_keeper.auto_sync', true), '') = '';
begin
  done := pgkeeper.begin_change('add_node', conninfo);
  if done is not null then
    -- dblink does not pass on the warning of the second session.
    perform pgkeeper.warn_without_worker(node_name, conninfo);
    return done::boolean;
  end if;
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches this one, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_node_name(node_name);
  perform pgkeeper.check_conninfo(node_name, conninfo);
  first := not exists (select from pgkeeper.node_info);
  select c.system_identifier into identity from pgkeeper.cluster_state c;

  if first and own <> node_name then
    raise exception 'register the master first: no node is registered yet, and this server is "%" (pg_keeper.node_name), not "%"', own, node_name
      using errcode = 'invalid_parameter_value',
            hint = format('Register this server as "%s" with SELECT pgkeeper.add_node(...), then each standby.', own);
  end if;

  if first then
    facts := pgkeeper.server_facts(conninfo);
    perform pgkeeper.check_first_node(facts);
  else
    -- A call of set_zone in the same statement checks this with the node's zone.
    if current_query() collate "C" !~* 'set_zone' then
      perform pgkeeper.refuse_one_zone(node_name, (select z.zone from pgkeeper.zones z where z.name = node_name), true);
    end if;
    perform pgkeeper.check_joining(node_name, conninfo);
    facts := pgkeeper.standby_facts(conninfo);
    perform pgkeeper.check_standby_node(node_name, conninfo, facts);
    perform pgkeeper.refuse_beside_lost_node();
  end if;
  perform pgkeeper.check_database(facts);
  perform pgkeeper.warn_without_worker(node_name, conninfo);

  perform from pgkeeper.cluster_state c for update;
  if first then
    -- Delete what an earlier cluster left behind. Its witnesses would become voters of this cluster.
    delete from pgkeeper.witness_info;
    delete from pgkeeper.node_plan;
    -- pg_upgrade and a restored dump also bring the open request, the pause and the synchronous set of that cluster.
    if identity <> facts ->> 'identifier' then
      update pgkeeper.requests r set state = 'refused', reason = 'it was made in another cluster', changed_at = clock_timestamp()
        where r.state in ('asked', 'running', 'handing-over');
      update pgkeeper.cluster_plan c set pause = 'off' where c.pause <> 'off';
      update pgkeeper.cluster_state c set sync_members = '{}', sync_needed = 0, sync_wished = 0,
        sync_wish = case when is_unset and c.sync_wish like 'ANY % (*)' then 'ANY 1 (*)' else '' end;
    end if;
    -- A new cluster is synchronous unless somebody has chosen. With this list, the workers take auto_sync as on.
    if is_unset and current_setting('synchronous_standby_names') = '' then
      update pgkeeper.cluster_state c set sync_wish = 'ANY 1 (*)' where c.epoch = 0;
    end if;
  end if;
  insert into pgkeeper.node_info (name, conninfo, is_master) values (node_name, add_node.conninfo, first);
  perform pgkeeper.refresh_flags();
  if first then
    update pgkeeper.cluster_state c
      set epoch = c.epoch + 1, promotion_id = promotion, system_identifier = facts ->> 'identifier',
          promotions = jsonb_build_array(jsonb_build_object(
            'timeline', ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int, 'id', promotion)),
          master = node_name, voters = pgkeeper.registry_json();
  end if;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, node_name, 'node-added',
           format('%s was registered as %s', node_name, case when first then 'master' else 'standby' end),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_node(text, text) is
  'Registers a node. The first node must be this server, the master. Each later node must be a standby that streams from it under that name.';
