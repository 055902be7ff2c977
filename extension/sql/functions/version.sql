-- Returns the version of the installed objects, whether they came from the extension or from migrations.

create function pgkeeper.version() returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$ select '@VERSION@'::text $$;

comment on function pgkeeper.version() is 'Version of these objects.';
