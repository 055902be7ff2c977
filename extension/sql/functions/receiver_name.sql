-- Extracts a standby's application_name from pg_stat_wal_receiver.conninfo. That column has unquoted values
-- and a fixed keyword order, and a name may contain spaces and "=". Without an application_name, the standby
-- sends the fallback: cluster_name, or "walreceiver".

create function pgkeeper.receiver_name(receiver_conninfo text) returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(
    regexp_replace(substring(receiver_conninfo from '(?:^| )application_name=(.*)'), ' fallback_application_name=.*$', ''),
    regexp_replace(substring(receiver_conninfo from '(?:^| )fallback_application_name=(.*)'), ' [a-z_]+=.*$', ''))
$$;

comment on function pgkeeper.receiver_name(text) is 'The application_name of a WAL receiver.';
