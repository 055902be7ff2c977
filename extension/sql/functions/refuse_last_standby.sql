-- Refuses to take away the only synchronous standby in strict mode, or the only one in another zone,
-- because every commit would then wait. A standby that does not stream may go: commits are waiting already.

create function pgkeeper.refuse_last_standby(node_name text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if lower(current_setting('pg_keeper.sync_mode', true)) = 'strict'
     and exists (select from pgkeeper.cluster_state c where c.sync_needed > 0 and c.sync_members = array[node_name])
     and exists (select from pg_stat_replication r where r.application_name = node_name) then
    raise exception 'node "%" is the last synchronous standby: without it, every commit would wait', node_name
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Add another synchronous standby first, or run: pgkeeper set pg_keeper.sync_mode=auto';
  end if;
  perform pgkeeper.refuse_one_zone(node_name, null, false);
end
$$;

comment on function pgkeeper.refuse_last_standby(text) is
  'Raises an error if commits would wait for ever without this node. Internal.';
