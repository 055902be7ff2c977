-- Returns node_info and witness_info in the format of cluster_state.voters. "database" is where the vote is
-- taken; add_node ensures that it is the registry's database on every node.
-- These keys appear only when set: zone, maintenance, priority and replication hosts in their node, pause in
-- every node, and the open request in the master. The replicas are a key of the first node, because workers of 0.2.0
-- would give an entry of its own a vote.

create function pgkeeper.registry_json() returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(jsonb_agg(v.voter order by v.seqno), '[]')
  from (select n.seqno, jsonb_build_object('name', n.name, 'kind', 'node', 'conninfo', n.conninfo,
                                           'database', current_database(), 'seqno', n.seqno)
                        || jsonb_strip_nulls(jsonb_build_object(
                             'maintenance', nullif(p.maintenance, false), 'priority', p.priority, 'zone', z.zone,
                             'replicationHost', h.host, 'formerReplicationHost', h.former_host,
                             'pause', (select nullif(c.pause, 'off') from pgkeeper.cluster_plan c)))
                        || coalesce((select jsonb_build_object('request', jsonb_build_object(
                                              'id', r.id, 'kind', r.kind, 'target', r.target, 'state', r.state, 'epoch', r.epoch)
                                              || jsonb_strip_nulls(jsonb_build_object('checksProxies', r.options -> 'check_proxies',
                                                                                      'checksLosses', r.options -> 'check_losses')))
                                     from pgkeeper.requests r
                                     where n.is_master and r.state in ('asked', 'running', 'handing-over')), '{}')
                        || coalesce((select jsonb_build_object('replicas', jsonb_agg(jsonb_build_object(
                                              'name', r.name, 'conninfo', r.conninfo, 'upstream', r.upstream, 'seqno', r.seqno) order by r.seqno))
                                     from pgkeeper.replica_info r
                                     where n.seqno = (select min(f.seqno) from pgkeeper.node_info f)
                                     having count(*) > 0), '{}') as voter
        from pgkeeper.node_info n
        left join pgkeeper.node_plan p on p.name = n.name
        left join pgkeeper.replication_hosts h on h.name = n.name
        left join pgkeeper.zones z on z.name = n.name
        union all
        select w.seqno, jsonb_build_object('name', w.name, 'kind', 'witness', 'conninfo', w.conninfo,
                                           'database', w.database, 'seqno', w.seqno,
                                           'identity', jsonb_build_object('token', w.token, 'systemIdentifier', w.system_identifier,
                                                                          'timeline', w.timeline, 'address', w.address))
                        || jsonb_strip_nulls(jsonb_build_object('zone', z.zone))
        from pgkeeper.witness_info w
        left join pgkeeper.zones z on z.name = w.name) v
$$;

comment on function pgkeeper.registry_json() is
  'node_info and witness_info in the format of cluster_state.voters, with zones, maintenance, priority, pause, the open request and the replicas.';
