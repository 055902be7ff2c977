-- The cluster as this server sees it. The view contacts no other server, so it works on an isolated standby
-- too. Unknown values are NULL.
-- - state: from the application_name of the worker's session on this server ('pgk STATE NAME', truncated to
--   63 bytes), if the session has a worker's role. Without such a session: "unreachable".
-- - timeline, lsn, lag_bytes: current values of this server. The master also shows the replay position of its
--   streaming standbys.
-- - since: when the state began, if it is the state last reported to the master.
-- - lease: the node whose worker holds this server's vote. Only in this server's row.
-- - address: host and port. The view calls no function for it, so that the grants of earlier releases suffice.
-- - confirms_commits: a member of the synchronous set in force. On the master, PostgreSQL must also count its stream.
-- For a witness only name and address are known. `pgkeeper status` connects to it, and shows who holds its vote.
-- A reader needs pg_monitor, or every node looks unreachable. docs/monitoring.md lists all grants.

create view pgkeeper.status as
  select s.name, s.role, s.state, s.is_nextmaster and not s.maintenance and cluster.pause = 'off' as is_nextmaster,
         s.is_sync, s.timeline, s.lsn, s.lag_bytes, s.since, s.lease,
         case when s.conninfo ~ '^postgres(ql)?://'
           then coalesce(substring(s.conninfo from '[?&]host=([^&]*)'), substring(s.conninfo from '://(?:[^/@]*@)?([^/?@]*)(?:[/?]|$)'))
                || coalesce(':' || substring(s.conninfo from '[?&]port=([0-9]+)'), '')
           else case when given.host like '%:%' then '[' || given.host || ']' else given.host end || coalesce(':' || given.port, '') end as address,
         cluster.pause <> 'off' as paused, s.maintenance, s.confirms_commits
  from (
  select n.seqno,
         n.name,
         case when n.is_master then 'master' else 'standby' end as role,
         coalesce(worker.state, 'unreachable') as state,
         n.is_nextmaster,
         n.is_sync,
         -- Without a stream, the control data of a standby lag behind the promotion that it has replayed.
         case when n.name = here.name and pg_catalog.pg_is_in_recovery() then greatest(here.timeline, (c.promotions -> -1 ->> 'timeline')::integer)
              when n.name = here.name or stream.state = 'streaming' then here.timeline end as timeline,
         case when n.name = here.name then here.lsn else stream.replay_lsn end as lsn,
         case when n.name = here.name then here.lag_bytes
              when stream.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.lsn, stream.replay_lsn), 0)::bigint end as lag_bytes,
         known.since,
         case when n.name = here.name then pgkeeper.vote_holder() end as lease,
         n.conninfo,
         coalesce(plan.maintenance, false) as maintenance,
         c.sync_needed > 0 and n.name = any (c.sync_members)
           and (pg_catalog.pg_is_in_recovery() or coalesce(stream.sync_state in ('sync', 'quorum'), false)) as confirms_commits
  from pgkeeper.node_info n
  cross join pgkeeper.cluster_state c
  left join pgkeeper.node_plan plan on plan.name = n.name
  cross join (select pgkeeper.own_name() as name, p.timeline, p.lsn, p.lag_bytes
              from pgkeeper.own_position() p offset 0) here
  left join lateral (
    select pg_catalog.split_part(a.application_name, ' ', 2) as state
    from pg_catalog.pg_stat_activity a
    where a.application_name like 'pgk %'
      and (pg_catalog.pg_get_userbyid(a.usesysid) = current_user or pg_catalog.pg_has_role(a.usesysid, 'pg_monitor', 'member')
           and (pg_catalog.pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                or pg_catalog.has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')))
      and pg_catalog.left('pgk ' || pg_catalog.split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
    order by a.backend_start desc
    limit 1) worker on true
  left join lateral (
    select r.state, r.replay_lsn, r.sync_state
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not pg_catalog.pg_is_in_recovery()
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) stream on true
  left join pgkeeper.node_state known on known.name = n.name and known.state = coalesce(worker.state, 'unreachable')
  union all
  select w.seqno, w.name, 'witness' as role, 'witness' as state, false as is_nextmaster, false as is_sync, null::integer as timeline,
         null::pg_lsn as lsn, null::bigint as lag_bytes, null::timestamptz as since, null::text as lease,
         w.conninfo, false as maintenance, false as confirms_commits
  from pgkeeper.witness_info w) s
  cross join pgkeeper.cluster_plan cluster
  cross join lateral (
    select coalesce(k.pairs ->> 'host', k.pairs ->> 'hostaddr') as host, k.pairs ->> 'port' as port
    from (select pg_catalog.jsonb_object_agg(m[1], nullif(pg_catalog.btrim(m[2], ''''), '')) as pairs
          from pg_catalog.regexp_matches(s.conninfo collate "C", $$(\w+)\s*=\s*('(?:[^'\\]|\\.)*'|(?!')(?:[^\s\\]|\\.)*)$$, 'g') m) k) given
  order by s.seqno;

comment on view pgkeeper.status is
  'The cluster as this server sees it, one row per node and witness. Contacts no other server; see also health.';
