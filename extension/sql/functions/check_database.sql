-- The conninfo of a node or replica must lead to the database of the registry.

create function pgkeeper.check_database(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if facts ->> 'database' <> current_database() then
    raise exception 'the conninfo leads to another database than that of the registry, which is "%"', current_database()
      using errcode = 'invalid_parameter_value', hint = format('Add dbname=%s to the conninfo.', current_database());
  end if;
end
$$;

comment on function pgkeeper.check_database(jsonb) is 'Refuses a conninfo that leads to another database.';
