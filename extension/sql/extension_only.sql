-- For the extension only: pg_dump skips the rows of an extension's tables unless they are listed here.
-- cluster_state, node_state, cluster_plan and requests are deliberately not listed. They describe one running
-- cluster. A restored dump has another system identifier, and its workers must not trust them.
-- lag_samples is not listed either: it holds measurements of that cluster. Nor are settings, settings_trial, hba and upgrade:
-- a restored dump must not reconfigure the servers that it is loaded into.

select pg_catalog.pg_extension_config_dump('pgkeeper.node_info', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.node_info_seqno_seq', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.witness_info', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.replica_info', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.node_plan', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.zones', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.events', '');
select pg_catalog.pg_extension_config_dump('pgkeeper.events_id_seq', '');

-- The extension depends on dblink. pg_dump needs that dependency, because it orders the two by it.
create event trigger pgkeeper_keep_registry on ddl_command_start when tag in ('DROP SCHEMA')
  execute function pgkeeper.keep_registry();
