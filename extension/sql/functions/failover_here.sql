-- Requests a failover to this standby while the cluster has no master. A standby cannot write, so the request
-- is an advisory lock that lasts as long as this session. The local worker checks for it every second while
-- there is no master. src/postgres/voting/operator-lock.ts has the same lock class.

create function pgkeeper.failover_here(accept_data_loss boolean default false) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if not pg_is_in_recovery() then
    raise exception 'this server is not a standby: it accepts writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Run this on the standby that is to take over, and only when there is no master.';
  elsif accept_data_loss is null then
    raise exception 'accept_data_loss must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  -- A role that may not read cluster_plan cannot end a pause either, so it needs no warning.
  if accept_data_loss and has_table_privilege('pgkeeper.cluster_plan', 'select') then
    if (select p.pause <> 'off' from pgkeeper.cluster_plan p) then
      raise warning 'the cluster is paused, so the master was not fenced: if it is only unreachable, it still accepts writes, and they would be lost'
        using hint = 'Make sure that it is down before you end the pause with pgkeeper.resume(). If you have already ended the pause and are not sure, end this session now.';
    end if;
  end if;
  perform pg_advisory_unlock(1885825894, l.objid::integer) from pg_locks l
    where l.pid = pg_backend_pid() and l.locktype = 'advisory' and l.objsubid = 2 and l.classid = 1885825894;
  perform pg_advisory_lock(1885825894, case when accept_data_loss then 2 else 1 end);
  raise notice 'the worker of this server is asked to take over once no master answers; keep this session open until pg_is_in_recovery() is false'
    using detail = 'A master that does not answer may still run, because a broken link looks the same. Make sure that it is down before you accept a loss.',
          hint = 'Nothing happens while a master answers; in that case use pgkeeper.switchover on the master. pgkeeper events and the log of the worker show the progress. To cancel the request, end this session.';
end
$$;

comment on function pgkeeper.failover_here(boolean) is
  'Requests a failover to this standby while there is no master. The request lasts as long as the session.';
