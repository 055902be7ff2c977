-- Returns true if the given server answers SELECT 1 from here, and false in every other case. NULL and the
-- empty string give false too, because libpq would take them to mean the local server.
-- The timeout is timeout_ms. Before PostgreSQL 16, a hanging connection attempt takes timeout_ms rounded up
-- to seconds, at least 2 s, for each address of the host name. The timeout does not cover name resolution.

create function pgkeeper.indirect_polling(conninfo text, timeout_ms integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  bounded text := conninfo;
  logged  text := pgkeeper.hide_statement();
  answers boolean := false;
begin
  if timeout_ms is null or timeout_ms < 1 then
    raise exception 'timeout_ms must be at least 1' using errcode = 'invalid_parameter_value';
  end if;
  if coalesce(btrim(conninfo), '') <> '' then
    if conninfo like '%connect_timeout%' then
      -- The conninfo's own connect_timeout may be longer than timeout_ms.
      bounded := coalesce(pgkeeper.conninfo_override(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text), conninfo);
    end if;
    answers := coalesce(pgkeeper.ask(bounded, 'select 1::text', timeout_ms) ->> 'answer' = '1', false);
  end if;
  perform pgkeeper.show_statement(logged);
  return answers;
end
$$;

comment on function pgkeeper.indirect_polling(text, integer) is 'True if the given server answers SELECT 1 within timeout_ms; works on standbys.';
