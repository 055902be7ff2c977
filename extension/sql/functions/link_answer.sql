-- Sends statements, the last of which returns one text value, and waits for that value until the deadline. A
-- plain dblink() would wait for a hung server for ever. The poll interval grows from 1 to 20 ms.
-- The defaults of the remote server and role are overridden first: a standby refuses serializable
-- transactions, and a short timeout would look like a dead server. SET LOCAL leaves nothing behind in a
-- connection pooler.
-- SHOW is sent alone. It depends on none of these defaults, and `pgkeeper check` sends it on replication
-- connections, which accept no SQL.

create function pgkeeper.link_answer(link text, query text, deadline timestamptz) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  dblink  text := pgkeeper.dblink_schema();
  left_ms bigint := greatest(extract(epoch from deadline - clock_timestamp()) * 1000, 0);
  pause   double precision := 0.001;
  busy    integer;
  result  text;
  results bigint;
  answer  text;
begin
  execute format('select %s.dblink_send_query($1, $2)', dblink) using link, case when query like 'SHOW %' then query else format(
    'set transaction isolation level read committed; set local statement_timeout = %s; set local lock_timeout = 0;'
    ' set local role none; set local search_path = pg_catalog, pg_temp; set local exit_on_error = off; set local jit = off;'
    ' select case when current_setting(''transaction_timeout'', true) <> ''0'' then set_config(''transaction_timeout'', ''0'', true) end; %s',
    least(left_ms + 1000, 2147483647), query) end;
  -- One result for each statement. The connection takes no other query until an empty result has been read.
  loop
    execute format('select %s.dblink_is_busy($1)', dblink) into busy using link;
    if busy = 0 then
      execute format('select count(*), min(a.answer) from %s.dblink_get_result($1) as a(answer text)', dblink)
        into results, result using link;
      exit when results = 0;
      answer := result;
    elsif clock_timestamp() >= deadline then
      raise exception 'no answer in time' using errcode = 'connection_failure';
    else
      perform pg_sleep(pause);
      pause := least(pause * 1.5, 0.02);
    end if;
  end loop;
  return answer;
end
$$;

comment on function pgkeeper.link_answer(text, text, timestamptz) is 'The answer to one query over a dblink connection, or an error at the deadline.';
