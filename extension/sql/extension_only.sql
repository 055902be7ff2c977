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

-- dblink is usually in the schema public. With this dependency, DROP SCHEMA public CASCADE would drop the registry.
-- No object refers to dblink except at run time. ALTER EXTENSION UPDATE records the dependency again.
delete from pg_catalog.pg_depend d using pg_catalog.pg_extension own, pg_catalog.pg_extension required
  where own.extname = 'pg_keeper' and d.classid = own.tableoid and d.objid = own.oid
    and required.extname = 'dblink' and d.refclassid = required.tableoid and d.refobjid = required.oid;
