-- Replication lag. The master shows one row per node, and a standby only its own row. Unknown values are
-- NULL. A reader needs pg_monitor.
-- - state: "master", "disconnected", or the state in pg_stat_replication (on a standby:
--   pg_stat_wal_receiver).
-- - replication_lag: bytes that the master has written and the standby has not flushed. A standby counts only
--   up to the last position that the master reported to it.
-- - apply_lag: bytes that the standby has received and not replayed.
-- - time_lag: age of the last replayed WAL. It is 0 without lag, so it does not grow while the master is
--   idle. If replay stalls, it grows only on the standby itself. On a standby that is not streaming, it is
--   the time since the last replayed transaction.

create view pgkeeper.repl_status as
  select n.name,
         case when here.standby then coalesce(receiver.status, 'disconnected')
              when n.name = here.name then 'master'
              else coalesce(sender.state, 'disconnected') end as state,
         -- greatest() ignores NULL, so test for unknown values first.
         case when here.standby and receiver.latest_end_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(receiver.latest_end_lsn, here.received), 0)::bigint
              when here.standby then null
              when n.name = here.name then 0
              when sender.flush_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.received, sender.flush_lsn), 0)::bigint end as replication_lag,
         case when here.standby then pg_catalog.pg_wal_lsn_diff(here.received, here.replayed)::bigint
              when n.name = here.name then 0
              when sender.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(sender.flush_lsn, sender.replay_lsn), 0)::bigint end as apply_lag,
         case when here.standby and receiver.status = 'streaming' and here.replayed >= here.received then interval '0'
              when here.standby then here.replayed_ago
              when n.name = here.name or sender.replay_lsn >= here.received then interval '0'
              else sender.replay_lag end as time_lag
  from pgkeeper.node_info n
  cross join (
    select pgkeeper.own_name() as name,
           r.standby,
           case when r.standby
                then greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
                else pg_catalog.pg_current_wal_lsn() end as received,
           case when r.standby then pg_catalog.pg_last_wal_replay_lsn() end as replayed,
           pg_catalog.clock_timestamp() - pg_catalog.pg_last_xact_replay_timestamp() as replayed_ago
    from (select pg_catalog.pg_is_in_recovery() as standby offset 0) r offset 0) here
  left join pg_catalog.pg_stat_wal_receiver receiver
    on here.standby and receiver.status <> 'connecting' and receiver.conninfo is not null
  left join lateral (
    select r.state, r.flush_lsn, r.replay_lsn, r.replay_lag
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not here.standby
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) sender on true
  where not here.standby or n.name = here.name
  order by n.seqno;

comment on view pgkeeper.repl_status is
  'The lag of each standby: bytes not flushed, bytes not replayed, and time.';
