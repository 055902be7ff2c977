-- Queries another server through a second session on this server. That session has a statement_timeout and
-- can be abandoned. From PostgreSQL 16 on, nothing else ends dblink's wait for a hung server. Returns NULL if
-- no second session can be opened.
-- The conninfo is passed as a session setting. A cancelled statement is logged with its text, so that
-- statement must not contain the conninfo.

create function pgkeeper.ask_through_loopback(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  deadline timestamptz := clock_timestamp() + (timeout_ms + 500) * interval '1 ms';
  here     text;
  link     text;
  answer   text;
  asked_at timestamptz;
begin
  for here in select c from pgkeeper.loopback_conninfos(conninfo) as c loop
    begin
      link := null;
      link := pgkeeper.link_open(here);
      perform pgkeeper.link_copy_logging(link, deadline);
      answer := pgkeeper.link_answer(link, format(
        'select (has_function_privilege(''pgkeeper.ask_directly(text,text,integer)'', ''execute'')'
        ' and set_config(''pg_keeper.asked_conninfo'', %L, false) is not null'
        ' and set_config(''pg_keeper.asked_query'', %L, false) is not null)::text',
        conninfo, query), deadline);
      exit when answer = 'true';
      perform pgkeeper.link_close(link);
    exception
      when query_canceled then
        perform pgkeeper.link_close(link);
        raise;
      when others then
        perform pgkeeper.link_close(link);
        answer := null;
    end;
  end loop;
  if answer is distinct from 'true' then
    return null;
  end if;
  asked_at := clock_timestamp();
  begin
    answer := pgkeeper.link_answer(link, format(
      'set local statement_timeout = %s;'
      ' select pgkeeper.ask_directly(current_setting(''pg_keeper.asked_conninfo''), current_setting(''pg_keeper.asked_query''), %s)::text',
      timeout_ms, greatest(timeout_ms - 50, 1)), deadline);
  exception
    when query_canceled or others then
      -- The second session's statement_timeout has the same SQLSTATE as a cancel of this session.
      if sqlstate = '57014' and clock_timestamp() < asked_at + timeout_ms * interval '1 ms' then
        perform pgkeeper.link_close(link);
        raise; -- this session was cancelled
      end if;
      answer := jsonb_build_object('failure', 'no answer in time', 'cause', 'timeout')::text;
  end;
  perform pgkeeper.link_close(link);
  return answer::jsonb;
end
$$;

comment on function pgkeeper.ask_through_loopback(text, text, integer) is
  'Queries another server through a second session on this server.';
