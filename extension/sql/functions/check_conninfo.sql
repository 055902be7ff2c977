-- Refuses a conninfo that a worker cannot use. libpq accepts more than the workers do, so a test connection
-- through dblink is not enough.

create function pgkeeper.check_conninfo(node text, conninfo text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  problem text := pgkeeper.conninfo_problem(conninfo);
begin
  if problem is not null then
    perform pgkeeper.hide_statement();
    raise exception 'the workers cannot use the conninfo of "%": %', node, problem
      using errcode = 'invalid_parameter_value', hint = 'Correct the conninfo and try again. Nothing was stored.';
  end if;
end
$$;

comment on function pgkeeper.check_conninfo(text, text) is 'Refuses a conninfo that a worker cannot use.';
