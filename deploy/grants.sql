-- Creates a non-superuser role for the workers, or adds the missing grants to it. Needs PostgreSQL 15 or
-- newer. On 14 the workers must be superusers, because ALTER SYSTEM cannot be granted there.
-- Run it on the master, in the registry's database, after `pgkeeper migrate` or CREATE EXTENSION pg_keeper.
-- Roles and grants replicate to the standbys.
--
--   psql -d DBNAME -v role=pgkeeper -f grants.sql
--   psql -d DBNAME -c '\password pgkeeper'
--
-- Without psql, run SET pg_keeper.grant_to = 'pgkeeper'; and then the DO statement below, in one session.
--
-- The conninfos in node_info need the role's password. dblink lets a non-superuser connect only if the
-- conninfo has a password and the other server asks for it (scram-sha-256 in its pg_hba.conf).
--
-- If the servers authenticate by certificate, peer, trust or a password file, add -v without_password=1 (or
-- SET pg_keeper.grant_without_password = on;). That grants dblink_connect_u, with which the role can connect
-- to any server that the operating system user of PostgreSQL can. pgkeeper's functions use it only for the
-- conninfo that they are given, and only the roles granted here may call them.
--
-- This role can make a node master, read every file of the server and re-point its replication. Through
-- `pgkeeper set` it can change any setting, and so run shell commands on every node. Protect its password
-- like a superuser's. It cannot terminate the sessions of superusers.

\set ON_ERROR_STOP on
-- Other roles may have created functions in this database. None of them may run with this session's rights.
set search_path = pg_catalog, pg_temp;
\if :{?role}
  select set_config('pg_keeper.grant_to', :'role', false) \g /dev/null
\endif
\if :{?without_password}
  select set_config('pg_keeper.grant_without_password', 'on', false) \g /dev/null
\endif

-- Plain SQL from here on. %1$s is the role, %2$s the schema of dblink, %3$s this database, all quoted.
do $do$
declare
  given     pg_catalog.text;
  version   integer;
  dblink    pg_catalog.text;
  statement pg_catalog.text;
begin
  -- This statement may be run without the lines above.
  perform pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
  given   := nullif(current_setting('pg_keeper.grant_to', true), '');
  version := current_setting('server_version_num')::integer;
  dblink  := (select quote_ident(n.nspname) from pg_extension e
              join pg_namespace n on n.oid = e.extnamespace where e.extname = 'dblink');
  if given is null then
    raise exception 'no role was given; run: psql -v role=pgkeeper -f grants.sql';
  elsif version < 150000 then
    raise exception 'PostgreSQL 14 cannot grant ALTER SYSTEM: let the workers connect as a superuser';
  elsif dblink is null or to_regclass('pgkeeper.node_info') is null then
    raise exception 'the pgkeeper objects are not in this database: first run pgkeeper migrate, or CREATE EXTENSION pg_keeper CASCADE';
  end if;
  if not exists (select from pg_catalog.pg_roles r where r.rolname = given) then
    execute format('create role %I', given);
  end if;

  foreach statement in array array[
    -- pg_basebackup, streaming replication and replication slots
    'alter role %1$s login replication',
    'grant connect on database %3$s to %1$s',

    -- see the standbys, the workers' sessions and all settings
    'grant pg_monitor to %1$s',
    -- end client sessions before a promotion or when fencing
    'grant pg_signal_backend to %1$s',
    -- make the new timeline visible to pg_rewind at once
    'grant pg_checkpoint to %1$s',
    -- connect when all ordinary connections are in use (reserved_connections)
    case when version >= 160000 then 'grant pg_use_reserved_connections to %1$s' end,

    -- the registry
    'grant usage on schema pgkeeper to %1$s',
    'grant select, insert, update, delete on pgkeeper.node_info, pgkeeper.witness_info, pgkeeper.events, pgkeeper.node_state,
       pgkeeper.requests, pgkeeper.node_plan to %1$s',
    'grant select, update on pgkeeper.cluster_state, pgkeeper.cluster_plan to %1$s',
    'grant select on pgkeeper.status, pgkeeper.repl_status to %1$s',
    -- these objects exist since version 0.3.0
    case when to_regclass('pgkeeper.lag_samples') is not null
      then 'grant select, insert, update, delete on pgkeeper.lag_samples to %1$s' end,
    case when to_regclass('pgkeeper.replica_info') is not null
      then 'grant select, insert, update, delete on pgkeeper.replica_info to %1$s' end,
    case when to_regclass('pgkeeper.replication_hosts') is not null
      then 'grant select, insert, update, delete on pgkeeper.replication_hosts to %1$s' end,
    case when to_regclass('pgkeeper.history') is not null
      then 'grant select on pgkeeper.history, pgkeeper.lag_history to %1$s' end,
    -- pgkeeper set. Whoever writes these tables can run shell commands on every node (SECURITY.md).
    case when to_regclass('pgkeeper.settings') is not null
      then 'grant select, insert, update, delete on pgkeeper.settings, pgkeeper.settings_trial to %1$s' end,
    -- pgkeeper hba and pgkeeper upgrade, since version 0.4.0. Whoever writes these tables can log in as any role.
    case when to_regclass('pgkeeper.hba') is not null
      then 'grant select, insert, update, delete on pgkeeper.hba, pgkeeper.upgrade to %1$s' end,
    'grant usage, select, update on all sequences in schema pgkeeper to %1$s',
    'grant execute on all functions in schema pgkeeper to %1$s',

    -- polling through other nodes
    'grant usage on schema %2$s to %1$s',
    case when current_setting('pg_keeper.grant_without_password', true) = 'on'
      then 'grant execute on function %2$s.dblink_connect_u(text, text) to %1$s' end,

    -- promote, re-point, hold and release synchronous commits
    'grant execute on function pg_catalog.pg_promote(boolean, integer) to %1$s',
    'grant execute on function pg_catalog.pg_reload_conf() to %1$s',
    'grant execute on function pg_catalog.pg_wal_replay_pause(), pg_catalog.pg_wal_replay_resume() to %1$s',
    'grant alter system on parameter synchronous_standby_names, primary_conninfo, primary_slot_name, wal_retrieve_retry_interval to %1$s',
    -- keep logical slots ready for a failover
    case when version >= 160000 then 'grant execute on function pg_catalog.pg_log_standby_snapshot() to %1$s' end,
    case when version >= 170000 then 'grant alter system on parameter synchronized_standby_slots to %1$s' end,
    -- unfence a former master that has rejoined
    'grant alter system on parameter pg_keeper.fenced to %1$s',
    -- open the commit gate, and write the registry while it is closed
    'grant set on parameter pg_keeper.gate_order to %1$s',
    -- keep a conninfo out of the log when a function that is called with it fails
    'grant set on parameter log_min_error_statement to %1$s',
    -- report why a connection failed, even if the server's messages are not in English
    'grant set on parameter lc_messages to %1$s',

    -- read pg_keeper.* from the configuration files
    'grant select on pg_catalog.pg_file_settings to %1$s',
    'grant execute on function pg_catalog.pg_show_all_file_settings() to %1$s',
    -- check and compare the client rules of the servers
    'grant select on pg_catalog.pg_hba_file_rules to %1$s',
    'grant execute on function pg_catalog.pg_hba_file_rules() to %1$s',

    -- copy a server without pg_basebackup
    'grant execute on function pg_catalog.pg_backup_start(text, boolean), pg_catalog.pg_backup_stop(boolean) to %1$s',
    -- let pgBackRest log in as this role; the workers do not need these two
    'grant execute on function pg_catalog.pg_switch_wal(), pg_catalog.pg_create_restore_point(text) to %1$s',

    -- be the source of pg_rewind
    'grant execute on function pg_catalog.pg_ls_dir(text, boolean, boolean), pg_catalog.pg_stat_file(text, boolean),
       pg_catalog.pg_read_binary_file(text), pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean) to %1$s'
  ] loop
    continue when statement is null;
    execute format(statement, quote_ident(given), dblink, quote_ident(current_database()));
  end loop;
end
$do$;
