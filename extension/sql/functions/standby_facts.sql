-- Returns server_facts, after waiting up to 7 s for the standby to receive WAL. A standby that has just started
-- or lost its stream reconnects after wal_retrieve_retry_interval (5 s by default).

create function pgkeeper.standby_facts(conninfo text) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + interval '7 s';
  facts    jsonb := pgkeeper.server_facts(conninfo);
  notified boolean := false;
begin
  while (facts ->> 'in_recovery')::boolean and facts -> 'receiver' = 'null' and clock_timestamp() < deadline loop
    if not notified then
      raise notice 'the server receives no WAL yet; waiting up to 7 s for it';
      notified := true;
    end if;
    perform pg_sleep(0.2);
    facts := pgkeeper.server_facts(conninfo);
  end loop;
  return facts;
end
$$;

comment on function pgkeeper.standby_facts(text) is 'The facts about a standby, once it receives WAL.';
