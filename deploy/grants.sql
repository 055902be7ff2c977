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
-- Without the option below, the conninfos in node_info need the role's password. dblink lets a non-superuser
-- connect only if the conninfo has a password and the other server asks for it (scram-sha-256 in its pg_hba.conf).
--
-- If the servers authenticate by certificate, peer, trust or a password file, add -v without_password=1 (or
-- SET pg_keeper.grant_without_password = on;). That grants dblink_connect_u, with which the role can connect
-- to any server that the operating system user of PostgreSQL can. pgkeeper's functions use it only for the
-- conninfo that they are given, and only the roles granted here may call them.
--
-- On a witness, add -v witness=1. The role then gets only what a witness needs. That works on PostgreSQL 14 too.
--
-- The workers' role can make a node master, read every file of the server and re-point its replication. Through
-- `pgkeeper set` it can change any setting, and so run shell commands on every node. Protect its password
-- like a superuser's. It cannot terminate the sessions of superusers.

\set ON_ERROR_STOP on
-- Other roles may have created functions in this database. None of them may run with this session's rights.
set search_path = pg_catalog, pg_temp;
-- Workers that are locked out may have left the commit gate closed, or commits waiting.
set application_name = 'pgkeeper grants';
set synchronous_commit = local;
\if :{?witness}
  select set_config('pg_keeper.grant_witness', 'on', false) \g /dev/null
\endif
\if :{?role}
  select set_config('pg_keeper.grant_to', :'role', false) \g /dev/null
\endif
\if :{?without_password}
  select set_config('pg_keeper.grant_without_password', 'on', false) \g /dev/null
\endif

-- Plain SQL from here on. %1$s is the role, %2$s the schema of dblink, both quoted.
do $do$
declare
  given     pg_catalog.text;
  version   integer;
  dblink    pg_catalog.text;
  statement pg_catalog.text;
  is_node   boolean;
  -- PostgreSQL gives these rights to PUBLIC, and hardening takes them away. So the role gets them in its name.
  -- The query returns those that it has not got yet. $1 is the role, and $2 is false on a witness.
  -- pgkeeper check and pgkeeper migrate run it too.
  ungranted constant pg_catalog.text := $ungranted$
    with rights (rank, kind, object, acl, has, is_needed, in_advance) as (
      -- In the other databases, pgkeeper looks for unlogged tables and copies logical slots.
      select 1, 'CONNECT', format('ON DATABASE %I', datname), datacl, has_database_privilege($1::name, oid, 'connect'),
          datname = current_database(), true
        from pg_database
        where datname = current_database() or $2::boolean and datallowconn and not datistemplate and datconnlimit <> -2
      union all
      select 2, 'USAGE', format('ON SCHEMA %I', nspname), nspacl, has_schema_privilege($1::name, oid, 'usage'), true, true
        from pg_namespace
        where nspname = 'pg_catalog' or $2 and oid = (select extnamespace from pg_extension where extname = 'dblink')
      union all
      select 3, 'USAGE', 'ON LANGUAGE plpgsql', lanacl, has_language_privilege($1::name, oid, 'usage'), true, true
        from pg_language where lanname = 'plpgsql' and lanpltrusted
      union all
      -- Only pgkeeper check reads the publications.
      select 4, 'SELECT', 'ON pg_catalog.' || relname, relacl, has_table_privilege($1::name, oid, 'select'),
          relname !~ '^pg_publication', true
        from pg_class where relnamespace = 'pg_catalog'::regnamespace and relname = any ('{
          pg_am, pg_attrdef, pg_attribute, pg_auth_members, pg_available_extensions, pg_class, pg_collation, pg_database,
          pg_db_role_setting, pg_default_acl, pg_depend, pg_extension, pg_foreign_data_wrapper, pg_foreign_server,
          pg_foreign_table, pg_index, pg_init_privs, pg_language, pg_largeobject_metadata, pg_locks, pg_namespace, pg_opclass,
          pg_parameter_acl, pg_prepared_xacts, pg_proc, pg_publication, pg_publication_namespace, pg_publication_rel,
          pg_replication_origin, pg_replication_slots, pg_roles, pg_settings,
          pg_stat_activity, pg_stat_archiver, pg_stat_gssapi, pg_stat_progress_basebackup, pg_stat_replication, pg_stat_ssl,
          pg_stat_wal_receiver, pg_subscription_rel, pg_tables, pg_tablespace, pg_trigger, pg_ts_dict, pg_ts_template, pg_type}')
      union all
      -- The column subconninfo stays hidden.
      select 5, 'SELECT', format('(%I) ON pg_catalog.pg_subscription', attname), attacl,
          has_column_privilege($1::name, attrelid, attnum, 'select'), true, true
        from pg_attribute where attrelid = 'pg_subscription'::regclass
          and attname = any ('{oid, subdbid, subenabled, subname, subretaindeadtuples, subsynccommit}')
      union all
      select 6, 'EXECUTE', 'ON FUNCTION ' || p.oid::regprocedure::text, proacl, has_function_privilege($1::name, p.oid, 'execute'), true, true
        from pg_proc p join pg_depend d on d.classid = 'pg_proc'::regclass and d.objid = p.oid and d.deptype = 'e'
          join pg_extension e on e.oid = d.refobjid and e.extname = 'dblink'
        where $2 and proname = any ('{dblink_connect, dblink_disconnect, dblink_get_result, dblink_is_busy, dblink_send_query}')
      union all
      -- pg_upgrade fails on a grant for a function whose arguments have changed, as two of these did in version 17.
      -- So older versions grant those two only once PUBLIC has lost them. The same goes for the functions of
      -- operators, text and JSON.
      select 7, 'EXECUTE', 'ON FUNCTION ' || p.oid::regprocedure::text, proacl, has_function_privilege($1::name, p.oid, 'execute'),
          -- Only a warning needs these four.
          is_listed and proname !~ '^pg_(export_snapshot|stat_get_backend_)',
          is_listed and (current_setting('server_version_num')::integer >= 170000
                         or proname not in ('pg_create_logical_replication_slot', 'pg_logical_emit_message'))
        from pg_proc p, lateral (select proname = any ('{
          aclexplode, clock_timestamp, current_database, current_query, current_setting, gen_random_uuid,
          has_any_column_privilege, has_column_privilege, has_database_privilege, has_function_privilege, has_language_privilege,
          has_parameter_privilege, has_schema_privilege, has_sequence_privilege, has_table_privilege, inet_client_addr,
          inet_server_addr, inet_server_port, nextval, pg_advisory_lock, pg_advisory_lock_shared, pg_advisory_unlock,
          pg_advisory_unlock_all, pg_advisory_unlock_shared, pg_advisory_xact_lock, pg_available_extensions, pg_backend_pid,
          pg_blocking_pids, pg_char_to_encoding, pg_collation_actual_version, pg_conf_load_time, pg_control_checkpoint,
          pg_control_init, pg_control_recovery, pg_control_system, pg_copy_logical_replication_slot,
          pg_create_logical_replication_slot, pg_create_physical_replication_slot, pg_current_snapshot, pg_current_wal_flush_lsn,
          pg_current_wal_insert_lsn, pg_current_wal_lsn, pg_current_xact_id, pg_database_collation_actual_version,
          pg_database_size, pg_drop_replication_slot, pg_encoding_to_char, pg_export_snapshot, pg_get_expr,
          pg_get_replication_slots, pg_get_userbyid,
          pg_get_wal_resource_managers, pg_has_role, pg_is_in_recovery, pg_is_wal_replay_paused, pg_last_wal_receive_lsn,
          pg_last_wal_replay_lsn, pg_last_xact_replay_timestamp, pg_lock_status, pg_logical_emit_message, pg_notify,
          pg_options_to_table, pg_postmaster_start_time, pg_prepared_xact, pg_relation_size, pg_replication_slot_advance,
          pg_show_all_settings,
          pg_size_bytes, pg_sleep, pg_snapshot_xmax, pg_snapshot_xmin, pg_stat_clear_snapshot, pg_stat_get_activity, pg_stat_get_archiver,
          pg_stat_get_backend_idset, pg_stat_get_backend_pid, pg_stat_get_backend_subxact,
          pg_stat_get_progress_info, pg_stat_get_wal_receiver, pg_stat_get_wal_senders, pg_tablespace_location,
          pg_tablespace_size, pg_terminate_backend, pg_total_relation_size, pg_try_advisory_lock, pg_try_advisory_lock_shared,
          pg_try_advisory_xact_lock_shared, pg_wal_lsn_diff, pg_walfile_name, set_config, setval, version}')) l (is_listed)
        where p.oid < 16384 and pronamespace = 'pg_catalog'::regnamespace and (is_listed
          or proacl is not null and provolatile <> 'v' and proname !~ '^pg_(?!lsn)|xml'
            and not exists (select from pg_init_privs i where i.classoid = 'pg_proc'::regclass and i.objoid = p.oid)))
    select kind || ' ' || object as privilege, not has as is_missing, is_needed from rights
      where not has or in_advance and not exists (
        select from aclexplode(acl) a where a.privilege_type = kind and a.grantee <> 0 and pg_has_role($1::name, a.grantee, 'usage'))
      order by rank, object
  $ungranted$;
begin
  -- This statement may be run without the lines above.
  perform pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
  given   := nullif(current_setting('pg_keeper.grant_to', true), '');
  is_node := current_setting('pg_keeper.grant_witness', true) is distinct from 'on';
  version := current_setting('server_version_num')::integer;
  dblink  := (select quote_ident(n.nspname) from pg_extension e
              join pg_namespace n on n.oid = e.extnamespace where e.extname = 'dblink');
  if given is null then
    raise exception 'no role was given; run: psql -v role=pgkeeper -f grants.sql';
  elsif is_node and version < 150000 then
    raise exception 'PostgreSQL 14 cannot grant ALTER SYSTEM: let the workers connect as a superuser';
  elsif is_node and (dblink is null or to_regclass('pgkeeper.node_info') is null) then
    raise exception 'the pgkeeper objects are not in this database: first run pgkeeper migrate, or CREATE EXTENSION pg_keeper CASCADE';
  end if;
  if not exists (select from pg_catalog.pg_roles r where r.rolname = given) then
    execute format('create role %I', given);
  end if;

  for statement in execute ungranted using given, is_node loop
    execute format('grant %s to %I', statement, given);
  end loop;

  if not is_node then
    execute format('alter role %1$I login inherit; grant pg_monitor to %1$I; grant create on database %2$I to %1$I', given, current_database());
    return;
  end if;

  foreach statement in array array[
    -- pg_basebackup, streaming replication and replication slots
    'alter role %1$s login replication inherit',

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
    -- since version 0.5.0
    case when to_regclass('pgkeeper.zones') is not null
      then 'grant select, insert, update, delete on pgkeeper.zones to %1$s' end,
    -- since version 0.6.0
    case when to_regclass('pgkeeper.rebuilds') is not null
      then 'grant select, insert, update, delete on pgkeeper.rebuilds to %1$s' end,
    case when to_regclass('pgkeeper.health') is not null
      then 'grant select on pgkeeper.health, pgkeeper.findings to %1$s' end,
    -- since version 0.7.0
    case when to_regclass('pgkeeper.backups') is not null
      then 'grant select, insert, update, delete on pgkeeper.backups to %1$s' end,
    -- since version 0.8.0
    case when to_regclass('pgkeeper.restore_tests') is not null
      then 'grant select, insert, update, delete on pgkeeper.backup_requests, pgkeeper.restore_tests to %1$s' end,
    'grant usage, select, update on all sequences in schema pgkeeper to %1$s',
    'grant execute on all functions in schema pgkeeper to %1$s',

    -- polling through other nodes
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
    -- let pgBackRest log in as this role; test the commit hold if pg_logical_emit_message is revoked
    'grant execute on function pg_catalog.pg_switch_wal(), pg_catalog.pg_create_restore_point(text) to %1$s',

    -- be the source of pg_rewind
    'grant execute on function pg_catalog.pg_ls_dir(text, boolean, boolean), pg_catalog.pg_stat_file(text, boolean),
       pg_catalog.pg_read_binary_file(text), pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean) to %1$s'
  ] loop
    continue when statement is null;
    execute format(statement, quote_ident(given), dblink);
  end loop;
end
$do$;
