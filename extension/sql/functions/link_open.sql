-- Opens a dblink connection under a unique name, and returns that name. The caller must close it, because
-- dblink's connections outlive a failed transaction.
-- For a non-superuser, dblink_connect requires password authentication. dblink_connect_u does not, so it is
-- used if an administrator has granted it to the role (see deploy/grants.sql).
-- Before PostgreSQL 16, libpq refuses a conninfo with require_auth, so that keyword is left out.

create function pgkeeper.link_open(conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  dblink  text := pgkeeper.dblink_schema();
  link    text := 'pgkeeper_' || gen_random_uuid();
  connect text := 'dblink_connect';
begin
  if has_function_privilege(dblink || '.dblink_connect_u(text,text)', 'execute') then
    connect := 'dblink_connect_u';
  end if;
  if current_setting('server_version_num')::int < 160000 and conninfo like '%require_auth%' then
    -- A syntax error is left to libpq.
    select case when bool_and(k.keyword is not null and k.value is not null)
                then coalesce(string_agg(k.keyword || '=''' || replace(replace(k.value, '\', '\\'), '''', '\''') || '''', ' ')
                                filter (where k.keyword <> 'require_auth'), '')
                else conninfo end
      into conninfo from pgkeeper.conninfo_keywords(conninfo) k;
  end if;
  execute format('select %s.%I($1, $2)', dblink, connect) using link, conninfo;
  return link;
end
$$;

comment on function pgkeeper.link_open(text) is 'Opens a dblink connection; the caller closes it.';
