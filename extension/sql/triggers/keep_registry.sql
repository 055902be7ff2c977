-- Refuses DROP SCHEMA ... CASCADE for the schema of dblink, which would drop the extension pg_keeper too.
-- It reads the statement's text, because a trigger on sql_drop would be dropped before it fires.
-- A registry from the migrations does not depend on dblink, and has no such trigger.

create function pgkeeper.keep_registry() returns event_trigger
language plpgsql
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  home    constant text := (select n.nspname from pg_extension e join pg_namespace n on n.oid = e.extnamespace where e.extname = 'dblink');
  callers text;
begin
  get diagnostics callers = pg_context;
  if exists (select from regexp_matches((current_query() || ';' || callers) collate "C", 'drop\s+schema([^;]*)\mcascade', 'gi') m
             where lower(home) = any (regexp_split_to_array(lower(m[1]), '[\s,"]+'))) then
    raise exception 'dropping the schema "%" would drop dblink, and with it the registry of pgkeeper', home
      using errcode = 'dependent_objects_still_exist',
            hint = 'Move dblink first: CREATE SCHEMA pgkeeper_dblink; GRANT USAGE ON SCHEMA pgkeeper_dblink TO PUBLIC; ALTER EXTENSION dblink SET SCHEMA pgkeeper_dblink;';
  end if;
end
$$;

comment on function pgkeeper.keep_registry() is 'Refuses to drop the schema of dblink, on which the extension depends.';
