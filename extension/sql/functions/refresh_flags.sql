-- Sets is_sync: the configured synchronous_standby_names lists the standby. Case is ignored, and "*" matches every node.
-- is_nextmaster belongs to the master's worker, which knows the election's ranking. Only while none runs does it follow
-- the rule of pg_keeper 2.0: the first listed standby, or else that with the lowest seqno.
-- It takes two updates, because the unique index forbids two next masters even within one statement.

create function pgkeeper.refresh_flags() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  wish text := pgkeeper.sync_wish();
  next integer;
begin
  select n.seqno into next
    from pgkeeper.node_info n
    left join pgkeeper.wished_names(wish) w on lower(w.name collate "C") in (lower(n.name collate "C"), '*')
    where not n.is_master
      and not exists (select from pgkeeper.node_plan p where p.name = n.name and (p.maintenance or p.priority = 0))
      and (n.is_nextmaster or not pgkeeper.worker_beside((select c.master from pgkeeper.cluster_state c)))
    order by w.place nulls last, n.seqno
    limit 1;
  update pgkeeper.node_info n set is_nextmaster = false
    where n.is_nextmaster and n.seqno is distinct from next;
  update pgkeeper.node_info n
    set is_nextmaster = coalesce(want.nextmaster, false), is_sync = want.sync
    from (select m.seqno, m.seqno = next as nextmaster,
                 not m.is_master and exists (select from pgkeeper.wished_names(wish) w
                                             where lower(w.name collate "C") in (lower(m.name collate "C"), '*')) as sync
          from pgkeeper.node_info m) as want
    where want.seqno = n.seqno
      and (n.is_nextmaster, n.is_sync) is distinct from (coalesce(want.nextmaster, false), want.sync);
end
$$;

comment on function pgkeeper.refresh_flags() is
  'Sets is_sync from the configured synchronous_standby_names, and is_nextmaster while no worker does.';
