-- Notifies every worker of a change. PostgreSQL merges identical notifications of one transaction. The
-- payload never contains a conninfo.
-- Commits that notify are serialised, even while the first of them waits for standbys. This commit must not
-- queue behind such a commit, because it may be the change that ends the wait. The notification is skipped
-- then; the workers also poll.

create function pgkeeper.cluster_state_notify() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_standby_names') = 'pgkeeper_hold' then
    -- Under a commit hold every commit waits. Skipping the check below also speeds up a failover.
    return null;
  end if;
  if exists (select from pg_locks l join pg_stat_activity a on a.pid = l.pid
             where l.locktype = 'object' and l.database = 0 and l.classid = 'pg_database'::regclass and l.objid = 0
               and l.granted and a.wait_event = 'SyncRep') then
    return null;
  end if;
  perform pg_notify('pgkeeper', format('{"version":%s,"epoch":%s}', new.version, new.epoch));
  return null;
end
$$;

comment on function pgkeeper.cluster_state_notify() is 'Notifies every worker of a change of the registry.';

create trigger notify after update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_notify();

comment on trigger notify on pgkeeper.cluster_state is 'NOTIFY pgkeeper with version and epoch.';
