-- Returns conninfos for a loopback connection to this server, best first, each by socket and by TCP:
-- - the current role without a password (peer or trust), if it is a superuser or was granted
--   dblink_connect_u;
-- - the user and password of the given conninfo, which are valid here if it leads to a node of this cluster;
-- - those of a registered node, in case the given ones are wrong.

create function pgkeeper.loopback_conninfos(conninfo text) returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  ways   text[];
  folder text;
  host   text;
  there  text;
begin
  if (select r.rolsuper from pg_roles r where r.rolname = current_user)
     or has_function_privilege(pgkeeper.dblink_schema() || '.dblink_connect_u(text,text)', 'execute') then
    ways := array[pgkeeper.conninfo_override('connect_timeout=2', 'user', current_user)];
  end if;
  ways := ways || conninfo;
  if has_table_privilege('pgkeeper.node_info', 'select') then
    ways := ways || (select n.conninfo from pgkeeper.node_info n
                     order by (n.name is not distinct from pgkeeper.own_name()) desc, n.is_master desc limit 1);
  end if;
  begin
    folder := btrim(split_part(current_setting('unix_socket_directories'), ',', 1), ' "');
  exception when insufficient_privilege then
    folder := ''; -- shown to members of pg_read_all_settings only
  end;
  foreach there in array ways loop
    there := pgkeeper.conninfo_override(there, 'hostaddr', '');
    there := pgkeeper.conninfo_override(there, 'port', current_setting('port'));
    there := pgkeeper.conninfo_override(there, 'target_session_attrs', 'any');
    there := pgkeeper.conninfo_override(there, 'sslmode', 'prefer');
    -- libpq refuses these two together with sslmode=prefer. An older libpq does not know sslnegotiation.
    if there like '%sslrootcert%system%' then
      there := pgkeeper.conninfo_override(there, 'sslrootcert', '');
    end if;
    if there like '%sslnegotiation%' then
      there := pgkeeper.conninfo_override(there, 'sslnegotiation', 'postgres');
    end if;
    -- This server runs, so its own address leads to nobody else. Its socket has no TLS, and may have other rules.
    if there ~ 'channel_binding[ ='']+require' then
      there := pgkeeper.conninfo_override(there, 'channel_binding', 'prefer');
    end if;
    if there like '%require_auth%' then
      -- With an empty value, libpq accepts no method that asks for a password.
      there := pgkeeper.conninfo_override(there, 'require_auth', '!sspi');
    end if;
    there := pgkeeper.conninfo_override(there, 'dbname', current_database());
    continue when there is null;
    foreach host in array array[folder, coalesce(host(inet_server_addr()), '127.0.0.1')] loop
      continue when host = '';
      return next pgkeeper.conninfo_override(there, 'host', host);
    end loop;
  end loop;
end
$$;

comment on function pgkeeper.loopback_conninfos(text) is
  'Connection strings for a loopback connection to this server.';
