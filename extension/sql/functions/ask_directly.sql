-- Runs a query that returns one text value on another server, from this session. Returns {"answer": text} or
-- {"failure": reason, "cause": code}, with "refused": true if that server rejected the connection. The code is
-- timeout, needs-password, connection or statement. A fault of that server never raises an error.
-- Before PostgreSQL 16, dblink waits for connect_timeout: whole seconds, at least 2, for each address of the
-- host name. From 16 on, dblink ignores connect_timeout, and only a cancel ends the wait. The caller must
-- then set statement_timeout or use ask_through_loopback. A cancel after the deadline counts as "no answer".

create function pgkeeper.ask_directly(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
set exit_on_error = off
as $$
declare
  deadline timestamptz := clock_timestamp() + timeout_ms * interval '1 ms';
  link     text;
  answer   text;
  failure  text;
  cause    text;
  state    text;
  detail   text;
  refused  boolean;
begin
  begin
    -- connection_failure can show libpq's own reasons only in English.
    perform set_config('lc_messages', 'C', true);
  exception when insufficient_privilege then
    null;
  end;
  begin
    link := pgkeeper.link_open(pgkeeper.conninfo_default(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text));
    answer := pgkeeper.link_answer(link, query, deadline);
  exception
    when undefined_object then
      raise; -- dblink is not installed on this server
    when others then
      get stacked diagnostics state = returned_sqlstate, detail = pg_exception_detail;
      -- In every language, a server's message follows its severity, a colon and two spaces. fe_sendauth is
      -- not translated. A server whose method of login libpq rejects has been reached too.
      refused := link is null
        and detail ~ '\S:  \S|fe_sendauth: |failed: (authentication method requirement|channel binding required)';
      cause := case
        -- connect_timeout counts whole seconds and may expire one second early. The elapsed time identifies a
        -- timeout in any language.
        when link is null and not refused
             and clock_timestamp() >= deadline - least(1000, timeout_ms - 900) * interval '1 ms' then 'timeout'
        when link is null then case when state = '2F003' then 'needs-password' else 'connection' end
        when state like '08%' then 'timeout'
        else 'statement' end;
      failure := case
        when cause = 'statement' then 'the server answered with an error, SQLSTATE ' || state
        when cause <> 'timeout' then pgkeeper.connection_failure(state, detail)
        when link is null then 'no answer in time'
        else 'the connection was lost or gave no answer in time' end;
  end;
  perform pgkeeper.link_close(link);
  return jsonb_strip_nulls(jsonb_build_object('answer', answer, 'failure', failure, 'cause', cause,
                                              'refused', nullif(refused, false)));
exception when query_canceled then
  perform pgkeeper.link_close(link);
  if clock_timestamp() < deadline then
    raise; -- this session was cancelled, which says nothing about the other server
  end if;
  return jsonb_build_object('failure', 'no answer in time', 'cause', 'timeout');
end
$$;

comment on function pgkeeper.ask_directly(text, text, integer) is 'Queries another server from this session.';
