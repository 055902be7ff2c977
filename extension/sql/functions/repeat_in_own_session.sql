-- Runs the client's statement in a second session of the same role, READ COMMITTED and READ WRITE, and
-- returns its result as text. A function cannot change those two modes for its own transaction.
-- The second session commits by itself. So this is done only if the statement is one call with constant
-- arguments, outside a transaction block. Otherwise, or without a second session, the result is NULL.

create function pgkeeper.repeat_in_own_session(conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
set exit_on_error = off
as $$
declare
  sole_call text := substring(current_query() collate "C"
    from '(?i)^\s*select\s+(?:\*\s+from\s+)?(pgkeeper\.\w+\s*\((?:''[^'']*''|[\w\s,=>"])*\))(?:\s+as\s+\w+)?\s*;?\s*$');
  here      text;
  link      text;
  answer    text;
begin
  if sole_call is null or statement_timestamp() <> transaction_timestamp() then
    return null;
  end if;
  for here in select c from pgkeeper.loopback_conninfos(conninfo) as c loop
    begin
      link := pgkeeper.link_open(here);
      exit when current_user = pgkeeper.link_answer(link, 'set default_transaction_read_only = off; select current_user::text',
                                                    clock_timestamp() + interval '2 s');
    exception when others then
      null; -- try the next conninfo
    end;
    perform pgkeeper.link_close(link);
    link := null;
  end loop;
  if link is null then
    return null;
  end if;
  begin
    perform pgkeeper.link_copy_logging(link, clock_timestamp() + interval '5 s');
    answer := pgkeeper.link_answer(link, format('select %s::text', sole_call), clock_timestamp() + interval '5 min');
  exception when query_canceled or others then
    execute format('select %s.dblink_cancel_query($1)', pgkeeper.dblink_schema()) using link;
    perform pgkeeper.link_close(link);
    raise;
  end;
  perform pgkeeper.link_close(link);
  return answer;
end
$$;

comment on function pgkeeper.repeat_in_own_session(text) is
  'Runs a sole call of a pgkeeper function in a READ COMMITTED, READ WRITE session; NULL if that is not possible.';
