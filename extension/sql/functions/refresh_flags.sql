-- Sets is_sync and is_nextmaster by the rule of pg_keeper 2.0. A standby is_sync if the configured
-- synchronous_standby_names lists it; case is ignored, and "*" matches every node. The first of those is the
-- preferred next master. If there is none, it is the standby with the lowest seqno.
-- This function does not know which nodes are alive, so the master's worker may prefer another node.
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
  'Sets is_sync and is_nextmaster of all nodes from the configured synchronous_standby_names.';
