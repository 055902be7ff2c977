-- Extracts a standby's application_name from pg_stat_wal_receiver.conninfo. That column has unquoted values
-- and a fixed keyword order, and a name may contain spaces and "=". Without an application_name, the standby
-- sends the fallback: cluster_name, or "walreceiver".
-- After a timeline switch, some releases of PostgreSQL show primary_conninfo as it was written instead. This
-- function parses that itself, because a monitoring role may not call conninfo_keywords.

create function pgkeeper.receiver_name(receiver_conninfo text) returns text
language sql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
  select case
    when receiver_conninfo ~ '(^| )dbname=replication .*fallback_application_name=' then coalesce(
      regexp_replace(substring(receiver_conninfo from '(?:^| )application_name=(.*)'), ' fallback_application_name=.*$', ''),
      regexp_replace(substring(receiver_conninfo from '(?:^| )fallback_application_name=(.*)'), ' [a-z_]+=.*$', ''))
    when receiver_conninfo ~ '^postgres(ql)?://' then substring(receiver_conninfo from '[?&]application_name=([^&]*)')
    else regexp_replace(coalesce(
      substring(receiver_conninfo from '(?:^|\s)application_name\s*=\s*''((?:[^''\\]|\\.)*)'''),
      substring(receiver_conninfo from '(?:^|\s)application_name\s*=\s*((?:[^\s\\]|\\.)+)')), '\\(.)', '\1', 'g')
  end
$$;

comment on function pgkeeper.receiver_name(text) is 'The application_name of a WAL receiver.';
