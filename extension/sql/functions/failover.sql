-- Makes another node the master. On a running master this requests a switchover, which loses no commit. A
-- standby cannot store a request, so there the error explains how to request a failover.

create function pgkeeper.failover(target text, accept_data_loss boolean default false) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  master text;
begin
  perform pgkeeper.check_planned_node('failover', target);
  if pg_is_in_recovery() then
    raise exception 'failover: this server is a standby, so it cannot store the request'
      using errcode = 'read_only_sql_transaction',
            hint = format('If automatic failover is blocked, run on any host: pgkeeper failover %s. Or call the function '
                          'failover_here on that standby, and keep the session open. If the master is running, '
                          'use pgkeeper.switchover on the master.', quote_ident(target));
  end if;
  if accept_data_loss is null then
    raise exception 'failover: accept_data_loss must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select n.name into master from pgkeeper.node_info n where n.is_master;
  if target = master then
    raise exception 'failover: "%" is the master already, and takes writes', target
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  raise notice 'the master "%" takes writes, so this is a switchover: no commit is lost', master;
  if accept_data_loss then
    perform set_config('pg_keeper.accept_data_loss', 'on', true);
  end if;
  return pgkeeper.switchover(target);
end
$$;

comment on function pgkeeper.failover(text, boolean) is
  'On a running master, requests a switchover to that node. Returns the id of the request; see pgkeeper.requests.';
