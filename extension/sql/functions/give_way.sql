-- Every transaction that locks the row of cluster_state calls this. The master's worker must update that row,
-- sometimes under a commit hold, so no transaction may block it for long:
-- - The commit does not wait for standbys, which may be down. It is flushed even with synchronous_commit =
--   off, because a notified worker assumes that the next flush position it reads includes the change.
--   If the client expects that wait, the commit gate refuses its other writes (extension/src/registry.c).
-- - A transaction that is idle for 10 s is terminated, because the worker's role may not terminate a
--   superuser's session. A worker's own session is exempt, because it holds votes.
-- The settings last until the end of the transaction.

create function pgkeeper.give_way() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_commit') not in ('local', 'off') then
    perform set_config('pg_keeper.gives_way', 'on', true);
  end if;
  if current_setting('synchronous_commit') <> 'local' then
    perform set_config('synchronous_commit', 'local', true);
  end if;
  if current_setting('application_name') not like 'pgk %'
     -- 0 means no timeout
     and pgkeeper.setting_ms('idle_in_transaction_session_timeout', 2147483647) > 10000 then
    perform set_config('idle_in_transaction_session_timeout', '10s', true);
  end if;
end
$$;

comment on function pgkeeper.give_way() is
  'For transactions that lock cluster_state: the commit waits for no standby, and an idle transaction is terminated after 10 s.';
