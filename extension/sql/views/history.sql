-- One row for each change of master and each major upgrade, derived from pgkeeper.events. Unknown values are NULL.
--
-- A change is a master-ready event of a node that was not master before. The other columns come from the
-- events that the same node reported since the previous epoch began. So `downtime` is measured on one clock,
-- and ids give the order. Only `reason` also uses an event of the old master, and ignores its time. That event
-- arrives late or never, so the way in which the new master lost its session must be enough in most cases.
--
-- Every subquery on events must be served by events_history, events_faults or events_upgrades, which list
-- their codes.

create view pgkeeper.history as
  select ready.at,
         ready.epoch,
         old.name as old_master,
         ready.node as new_master,
         case when start.code = 'handover-received' then 'switchover'
              when start.code = 'operator-failover' then 'operator-failover'
              when start.code is null then null
              when fault.code = 'server-stopped' then 'shutdown'
              when fault.code = 'server-frozen' then 'hung-server'
              when fault.code = 'server-unusable' then 'unusable-server'
              -- The guard kills a stalled master, which then looks like a crashed one.
              when outage.failure in ('timeout', 'unreachable') then 'silent-master'
              when outage.failure in ('planned-stop', 'shutting-down') then 'shutdown'
              -- So does a master whose worker hangs or is gone.
              when outage.worker_silent then 'silent-worker'
              -- And one whose worker runs, but got no majority before its permit was spent.
              when outage.without_lease and fault.code is distinct from 'server-crashed' then 'lost-lease'
              -- The guard also fences a server that died with its worker, so the new master's view comes first.
              when outage.worker_silent is null and fault.code = 'server-found-fenced' then 'silent-worker'
              when fault.code = 'server-crashed' or outage.failure = 'cut' or suspicion.code = 'master-crashed'
                or suspicion.details ->> 'failure' = 'refused' then 'crash'
              when suspicion.code is not null then 'silent-master' end as reason,
         -- A negative value means that the clock was set back.
         case when outage.began <= ready.at then ready.at - outage.began end as downtime,
         (select (p.value ->> 'timeline')::integer
          from pgkeeper.cluster_state c, pg_catalog.jsonb_array_elements(c.promotions) p
          where p.value -> 'epoch' = promotion.details -> 'epoch'
          limit 1) as timeline,
         case when promotion.details ->> 'lsn' ~ '^[0-9A-F]{1,8}/[0-9A-F]{1,8}$'
              then (promotion.details ->> 'lsn')::pg_lsn end as lsn,
         least(case when outage.began is not null then lost.id end, suspicion.id, start.id, promotion.id, ready.id)
           as first_event,
         ready.id as last_event
  from (
    -- The master of each epoch, with the epoch before it.
    select m.id, m.at, m.epoch, m.node, m.code,
           pg_catalog.lead(m.node) over newest_first as previous_node,
           coalesce(pg_catalog.lead(m.epoch) over newest_first, 0) as previous_epoch
    from (select distinct on (e.epoch) e.id, e.at, e.epoch, e.node, e.code
          from pgkeeper.events e
          where e.code in ('master-ready', 'lease-kept')
          order by e.epoch desc, e.code = 'lease-kept', e.id) m
    window newest_first as (order by m.epoch desc)) ready
  -- The event that started the last election.
  left join lateral (
    select e.id, e.epoch, e.code from pgkeeper.events e
    where e.code in ('election-started', 'handover-received', 'operator-failover') and e.node = ready.node
      and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
    order by e.epoch desc, e.id desc limit 1) start on true
  -- The new master's own events come first, because the events of the previous epoch may be missing.
  cross join lateral (
    select coalesce((
      select case when e.code = 'former-master' then e.node else e.details ->> 'master' end from pgkeeper.events e
      where e.code in ('election-started', 'handover-received', 'master-crashed', 'master-suspected', 'former-master')
        and e.node = ready.node and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
      order by e.epoch desc, e.id desc limit 1), ready.previous_node) as name
    offset 0) old
  left join lateral (
    select e.id, e.details from pgkeeper.events e
    where e.code = 'promoting' and e.node = ready.node and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
    order by e.epoch desc, e.id desc limit 1) promotion on true
  -- When the new master lost its session on the old master. An event of an earlier worker process does not
  -- count: that process may have ended with later events that it could not store. Nor does the loss of an old
  -- master that had already come back as a standby. Workers before 0.4.0 do not report `writable`.
  left join lateral (
    select e.id, e.at, e.details from pgkeeper.events e
    where e.code = 'node-lost' and e.node = ready.node and e.epoch = start.epoch and e.id < start.id
      and e.details ->> 'voter' = old.name and e.details ->> 'writable' is distinct from 'false'
      and e.id > coalesce((select pg_catalog.max(w.id) from pgkeeper.events w
                           where w.code = 'worker-started' and w.node = ready.node and w.id < start.id), 0)
    order by e.id desc limit 1) lost on true
  -- The first suspicion after that, or else the last one before the election.
  left join lateral (
    select e.id, e.at, e.code, e.details from pgkeeper.events e
    where e.code in ('master-crashed', 'master-suspected') and e.node = ready.node and e.epoch = start.epoch
      and e.id < start.id and e.id > coalesce(lost.id, 0) and start.code <> 'handover-received'
    order by case when lost.id is null then -e.id else e.id end limit 1) suspicion on true
  -- The first fault from which the old master did not recover. It recovered if it got the lease again, or if
  -- its server came back without being fenced, as after a restart in place.
  left join lateral (
    select e.code from pgkeeper.events e
    where e.code in ('server-crashed', 'server-stopped', 'server-frozen', 'server-found-fenced', 'server-unusable')
      and e.node = old.name and e.epoch = start.epoch
      and e.id > coalesce((select pg_catalog.max(k.id) from pgkeeper.events k
                           where k.code = 'lease-kept' and k.node = old.name and k.epoch = start.epoch), 0)
      and (select n.code from pgkeeper.events n
           where n.code in ('server-back', 'server-retired') and n.node = e.node and n.epoch = e.epoch and n.id > e.id
           order by n.id limit 1) is distinct from 'server-back'
    order by e.id limit 1) fault on true
  -- The outage began when the session was cut, or with the last answer of a silent master. It had not begun
  -- while another node still reached the master. If the master answered again, the start is unknown. With
  -- `writable` it is known, because a master that had resumed its work would have been lost once more.
  left join lateral (
    select greatest(
      case when lost.details ->> 'failure' = 'timeout' and suspicion.details ->> 'silentMs' ~ '^[0-9]{1,12}$'
           then least(lost.at, suspicion.at - (suspicion.details ->> 'silentMs')::bigint * interval '1 millisecond')
           else lost.at end,
      (select e.at from pgkeeper.events e
       where e.code = 'master-seen-by-peer' and e.node = ready.node and e.epoch = start.epoch
         and e.id > lost.id and e.id < start.id
       order by e.id desc limit 1)) as began,
      lost.details ->> 'failure' as failure,
      lost.details ->> 'workerSilent' = 'true' as worker_silent,
      lost.details ->> 'withoutLease' = 'true' as without_lease
    where lost.id is not null and (lost.details ->> 'writable' = 'true' and start.code = 'election-started' or not exists (
      select from pgkeeper.events e
      where e.code = 'node-back' and e.node = ready.node and e.epoch = start.epoch
        and e.id > lost.id and e.id < coalesce(suspicion.id, start.id) and e.details ->> 'voter' = old.name))
    offset 0) outage on true
  where ready.code = 'master-ready' and coalesce(old.name <> ready.node, start.id is not null)
  union all
  -- A major upgrade keeps the master. Its downtime lasts from the stop of the old server until the next lease.
  select coalesce(ready.at, u.at), coalesce(ready.epoch, u.epoch), u.node, u.node, 'upgrade',
         case when stop.at <= ready.at then ready.at - stop.at end,
         1, null, u.id, coalesce(ready.id, u.id)
  from pgkeeper.events u
  -- If another node got that lease, the change has a row of its own.
  left join lateral (
    select e.id, e.at, e.epoch, e.node from pgkeeper.events e
    where e.code in ('master-ready', 'lease-kept') and e.epoch >= u.epoch and e.id > u.id
    order by e.epoch, e.id limit 1) ready on ready.node = u.node
  -- Workers before 0.5.0 do not report the stop.
  left join lateral (
    select (u.details ->> 'stoppedAt')::timestamptz as at
    where u.details ->> 'stoppedAt' ~ '^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{12}Z$'
    offset 0) stop on true
  where u.code = 'upgraded'
  order by epoch, last_event;

comment on view pgkeeper.history is
  'One row for each change of master and each major upgrade: when, from, to, why, and how long there was no master.';
