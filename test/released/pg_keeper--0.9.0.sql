\echo Use "CREATE EXTENSION pg_keeper CASCADE" to load this file. \quit
-- The schema of every object of pgkeeper.

-- PostgreSQL puts the schema of dblink on the search_path of this script, and other roles may create functions there.
set local search_path = pg_catalog, pg_temp;

create schema pgkeeper;

comment on schema pgkeeper is 'Registry of a failover cluster kept by pgkeeper. Nothing here is granted to PUBLIC.';
-- The registry, with one row per node. It must keep the six columns of pg_keeper 2.0, in this order.

create table pgkeeper.node_info (
  seqno         serial,
  name          text    not null,
  conninfo      text    not null,
  is_master     boolean not null default false,
  is_nextmaster boolean not null default false,
  is_sync       boolean not null default false,
  constraint node_info_pkey primary key (seqno),
  constraint node_info_name_key unique (name),
  constraint node_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint node_info_conninfo_check check (conninfo <> '')
);

-- The indexed value is always true, so each of these indexes allows at most one row.
create unique index node_info_one_master on pgkeeper.node_info (is_master) where is_master;
create unique index node_info_one_nextmaster on pgkeeper.node_info (is_nextmaster) where is_nextmaster;

comment on table pgkeeper.node_info is
  'The nodes of the cluster. Change it with pgkeeper.add_node and pgkeeper.del_node. The owner may update conninfo directly; its keywords are then checked, but no connection is tried.';
comment on column pgkeeper.node_info.seqno is
  'Order of registration. It breaks ties, and is never reused after del_node.';
comment on column pgkeeper.node_info.name is 'Name of the node; equals application_name in its primary_conninfo; 1 to 63 bytes.';
comment on column pgkeeper.node_info.conninfo is
  'libpq connection string by which the workers reach the node. It may contain a password.';
comment on column pgkeeper.node_info.is_master is 'The master of the current epoch; at most one row.';
comment on column pgkeeper.node_info.is_nextmaster is 'The node that would be promoted now; at most one row.';
comment on column pgkeeper.node_info.is_sync is 'Named in synchronous_standby_names.';
comment on sequence pgkeeper.node_info_seqno_seq is 'Generates node_info.seqno.';
comment on index pgkeeper.node_info_one_master is 'At most one master.';
comment on index pgkeeper.node_info_one_nextmaster is 'At most one next master.';
-- The registered witnesses: voters without data. The current voters are in cluster_state. Witnesses and nodes
-- share one seqno sequence.

create table pgkeeper.witness_info (
  seqno             integer not null default nextval('pgkeeper.node_info_seqno_seq'),
  name              text    not null,
  conninfo          text    not null,
  database          text    not null,
  token             uuid    not null default gen_random_uuid(),
  system_identifier text    not null,
  timeline          integer not null,
  address           text    not null,
  constraint witness_info_pkey primary key (seqno),
  constraint witness_info_name_key unique (name),
  constraint witness_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint witness_info_conninfo_check check (conninfo <> '')
);

comment on table pgkeeper.witness_info is 'The witnesses of the cluster. Change it through pgkeeper.add_witness and pgkeeper.del_witness.';
comment on column pgkeeper.witness_info.seqno is
  'Order of registration, from the same sequence as node_info.seqno.';
comment on column pgkeeper.witness_info.name is 'Name of the witness; unique among nodes and witnesses.';
comment on column pgkeeper.witness_info.conninfo is
  'libpq connection string by which the workers reach the witness. It may contain a password.';
comment on column pgkeeper.witness_info.database is
  'Database that holds its vote and its copy of the cluster state.';
comment on column pgkeeper.witness_info.token is
  'New with each add_witness, so that state stored there earlier is never read again.';
comment on column pgkeeper.witness_info.system_identifier is
  'System identifier at registration. If it changes, the vote does not count.';
comment on column pgkeeper.witness_info.timeline is
  'Timeline at registration. If it changes, the vote does not count.';
comment on column pgkeeper.witness_info.address is
  'Address and port as the witness itself reports them; empty for a local socket. If they change, the vote does not count.';
-- The registered replicas: standbys that never vote and are never promoted. They share the seqno sequence of
-- the nodes.

create table pgkeeper.replica_info (
  seqno    integer not null default nextval('pgkeeper.node_info_seqno_seq'),
  name     text    not null,
  conninfo text    not null,
  upstream text,
  constraint replica_info_pkey primary key (seqno),
  constraint replica_info_name_key unique (name),
  constraint replica_info_name_check check (name <> '' and octet_length(name) <= 63),
  constraint replica_info_conninfo_check check (conninfo <> '')
);

comment on table pgkeeper.replica_info is
  'The replicas of the cluster. Change it through pgkeeper.add_replica, pgkeeper.del_replica and pgkeeper.set_upstream. The owner may update conninfo directly.';
comment on column pgkeeper.replica_info.seqno is 'Order of registration, from the same sequence as node_info.seqno.';
comment on column pgkeeper.replica_info.name is
  'Name of the replica; equals application_name in its primary_conninfo; unique among nodes, witnesses and replicas.';
comment on column pgkeeper.replica_info.conninfo is
  'libpq connection string by which the workers reach the replica. It may contain a password.';
comment on column pgkeeper.replica_info.upstream is 'The node or replica that it streams from. NULL: whichever node is the master.';
-- Everything that an election needs, in one row. A standby reads this row during an election, so nothing may
-- ever lock the table exclusively. Vacuum must not truncate it, and no migration may alter it: put new data
-- in another table.

create table pgkeeper.cluster_state (
  only_row          boolean     not null default true,
  epoch             bigint      not null default 0,
  version           bigint      not null default 0,
  promotion_id      uuid,
  promotions        jsonb       not null default '[]',
  system_identifier text,
  master            text,
  sync_wish         text        not null default '',
  sync_members      text[]      not null default '{}',
  sync_needed       integer     not null default 0,
  sync_wished       integer     not null default 0,
  voters            jsonb       not null default '[]',
  nodes             jsonb       not null default '[]',
  changed_at        timestamptz not null default now(),
  constraint cluster_state_pkey primary key (only_row),
  constraint cluster_state_only_row_check check (only_row)
) with (fillfactor = 50, vacuum_truncate = off, toast.vacuum_truncate = off);

insert into pgkeeper.cluster_state default values;

comment on table pgkeeper.cluster_state is
  'One row: the master, the voters and the synchronous set. Written by triggers and by the master''s worker.';
comment on column pgkeeper.cluster_state.epoch is
  'Rises with every election of a master. It can skip values.';
comment on column pgkeeper.cluster_state.version is
  'Rises by one with every transaction that changes the registry.';
comment on column pgkeeper.cluster_state.promotion_id is
  'New with every promotion. Distinguishes two promotions from the same WAL position.';
comment on column pgkeeper.cluster_state.promotions is
  'The promotion that started each timeline, oldest first: [{"timeline","id"}].';
comment on column pgkeeper.cluster_state.system_identifier is 'System identifier of the cluster, set by the first add_node. NULL in a drill.';
comment on column pgkeeper.cluster_state.master is 'Name of the master of this epoch.';
comment on column pgkeeper.cluster_state.sync_wish is
  'The configured synchronous_standby_names, as read by the master''s worker.';
comment on column pgkeeper.cluster_state.sync_members is
  'The synchronous set: every acknowledged commit is on at least sync_needed of these nodes.';
comment on column pgkeeper.cluster_state.sync_needed is
  'How many of sync_members have each acknowledged commit; 0 while synchronous replication is degraded or off.';
comment on column pgkeeper.cluster_state.sync_wished is
  'The configured number of synchronous standbys; 0 if synchronous replication is off.';
comment on column pgkeeper.cluster_state.voters is
  'The current voters: [{"name","kind","conninfo","database","seqno"}]. The master''s worker changes them one at a time.';
comment on column pgkeeper.cluster_state.nodes is
  'The registered nodes and witnesses, in the format of voters. Maintained by a trigger.';
comment on column pgkeeper.cluster_state.changed_at is
  'Time of the last change, by the clock of the master that made it.';
-- The history of the cluster: what happened, when, to which node and why. It never contains a conninfo.

create table pgkeeper.events (
  id       bigint      not null generated by default as identity,
  at       timestamptz not null default clock_timestamp(),
  epoch    bigint      not null,
  node     text        not null,
  code     text        not null,
  sentence text        not null,
  details  jsonb       not null default '{}',
  constraint events_pkey primary key (id)
);

-- Only the events that explain a change of master.
create index events_history on pgkeeper.events (code, node, epoch, id)
  where code in ('master-ready', 'lease-kept', 'promoting', 'election-started', 'handover-received',
    'operator-failover', 'master-crashed', 'master-suspected', 'master-seen-by-peer', 'former-master', 'node-lost',
    'node-back', 'worker-started', 'server-crashed', 'server-stopped', 'server-frozen', 'switchover-started',
    'handing-over', 'handover-stopped', 'handed-over');

-- What became of a server after a fault.
create index events_faults on pgkeeper.events (node, epoch, id)
  where code in ('server-crashed', 'server-stopped', 'server-frozen', 'server-found-fenced', 'server-unusable',
    'server-back', 'server-retired');

create index events_upgrades on pgkeeper.events (id) where code = 'upgraded';

comment on table pgkeeper.events is 'History of the cluster: one row per decision.';
comment on column pgkeeper.events.id is 'Insertion order.';
comment on column pgkeeper.events.at is 'Time of the event, by the clock of the node that reported it.';
comment on column pgkeeper.events.epoch is 'Epoch in which it happened.';
comment on column pgkeeper.events.node is 'Name of the node it happened to.';
comment on column pgkeeper.events.code is 'Reason code, the same as in the log.';
comment on column pgkeeper.events.sentence is 'Description of the event.';
comment on column pgkeeper.events.details is 'The values behind the description.';
comment on index pgkeeper.events_history is 'Serves the view pgkeeper.history.';
comment on index pgkeeper.events_faults is 'Serves the view pgkeeper.history.';
comment on index pgkeeper.events_upgrades is 'Serves the view pgkeeper.history.';
comment on sequence pgkeeper.events_id_seq is 'Generates events.id.';
-- The last known state of each worker. It is written on the master, so that every node can show when a state
-- began.

create table pgkeeper.node_state (
  name        text        not null,
  state       text        not null,
  since       timestamptz not null default now(),
  reported_at timestamptz not null default now(),
  constraint node_state_pkey primary key (name)
);

comment on table pgkeeper.node_state is 'Last reported state of each node''s worker.';
comment on column pgkeeper.node_state.name is 'Name of the node.';
comment on column pgkeeper.node_state.state is 'State as in the status view, such as standby:connected.';
comment on column pgkeeper.node_state.since is 'When the worker entered that state.';
comment on column pgkeeper.node_state.reported_at is 'When it was last reported.';
-- Requests to the workers, and their outcome. Only one can be open at a time. The master's worker carries it
-- out.

create table pgkeeper.requests (
  id         bigint      not null generated by default as identity,
  kind       text        not null,
  target     text,
  options    jsonb       not null default '{}',
  state      text        not null default 'asked',
  reason     text        not null default '',
  epoch      bigint      not null,
  asked_at   timestamptz not null default clock_timestamp(),
  changed_at timestamptz not null default clock_timestamp(),
  constraint requests_pkey primary key (id),
  constraint requests_kind_check check (kind in ('switchover', 'failover')),
  constraint requests_state_check check (state in ('asked', 'running', 'handing-over', 'done', 'failed', 'refused', 'timed-out'))
);

-- The indexed value is always true, so this index allows at most one open request.
create unique index requests_one_open on pgkeeper.requests ((state in ('asked', 'running', 'handing-over')))
  where state in ('asked', 'running', 'handing-over');

comment on table pgkeeper.requests is 'The requests made by pgkeeper.switchover, and their outcome.';
comment on column pgkeeper.requests.id is
  'The id that the requesting function returns, in order of creation.';
comment on column pgkeeper.requests.kind is 'switchover or failover.';
comment on column pgkeeper.requests.target is 'The node to promote; NULL until the worker has chosen one.';
comment on column pgkeeper.requests.options is 'Additional options.';
comment on column pgkeeper.requests.state is 'asked, running, handing-over (the master is about to stop), then done, failed, refused or timed-out.';
comment on column pgkeeper.requests.reason is 'Why the request is in that state.';
comment on column pgkeeper.requests.epoch is
  'Epoch in which the request was made, or in which the worker accepted it.';
comment on column pgkeeper.requests.asked_at is 'When the request was made.';
comment on column pgkeeper.requests.changed_at is 'When the state last changed.';
comment on index pgkeeper.requests_one_open is 'At most one open request.';
comment on sequence pgkeeper.requests_id_seq is 'Generates requests.id.';
-- Maintenance and priority of each node. They are copied into cluster_state.nodes with node_info, because the
-- workers base their decisions on cluster_state.

create table pgkeeper.node_plan (
  name        text    not null,
  maintenance boolean not null default false,
  priority    integer,
  constraint node_plan_pkey primary key (name),
  constraint node_plan_priority_check check (priority between 0 and 1000000)
);

comment on table pgkeeper.node_plan is 'Maintenance and priority of nodes. Change it through pgkeeper.set_maintenance and pgkeeper.set_priority.';
comment on column pgkeeper.node_plan.name is 'Name of the node.';
comment on column pgkeeper.node_plan.maintenance is
  'If true, the node is not promoted, and its worker neither starts nor rejoins its server.';
comment on column pgkeeper.node_plan.priority is 'Overrides pg_keeper.priority of that server, unless NULL.';
-- The separate addresses from which nodes serve WAL. They are copied into cluster_state.nodes with node_info.

create table pgkeeper.replication_hosts (
  name        text not null,
  host        text,
  former_host text,
  constraint replication_hosts_pkey primary key (name),
  constraint replication_hosts_host_check check (host ~ '^[[:alnum:]_:][[:alnum:]_.:-]{0,252}$')
);

comment on table pgkeeper.replication_hosts is 'Separate addresses for replication. Change it through pgkeeper.set_replication_host.';
comment on column pgkeeper.replication_hosts.name is 'Name of the node.';
comment on column pgkeeper.replication_hosts.host is
  'Where standbys stream, rewind and copy from this node. NULL: at the host of its conninfo.';
comment on column pgkeeper.replication_hosts.former_host is
  'The previous value of host. A standby that has not been re-pointed yet still uses it.';
-- The zones of the servers. Those of nodes and witnesses are copied into cluster_state.nodes with node_info.

create table pgkeeper.zones (
  name text not null,
  zone text not null,
  constraint zones_pkey primary key (name),
  constraint zones_zone_check check (zone ~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$')
);

comment on table pgkeeper.zones is 'Which servers can be lost together. Change it through pgkeeper.set_zone.';
comment on column pgkeeper.zones.name is 'Name of the node, witness or replica.';
comment on column pgkeeper.zones.zone is 'Its data centre, for example. The zone of a replica counts once it is a node.';
-- One row with the cluster's pause state. Like node_plan, it is copied into cluster_state.nodes.

create table pgkeeper.cluster_plan (
  only_row boolean not null default true,
  pause    text    not null default 'off',
  constraint cluster_plan_pkey primary key (only_row),
  constraint cluster_plan_only_row_check check (only_row),
  constraint cluster_plan_pause_check check (pause in ('off', 'on', 'ending'))
);

insert into pgkeeper.cluster_plan default values;

comment on table pgkeeper.cluster_plan is 'One row: is the cluster paused? Change it through pgkeeper.pause and pgkeeper.resume.';
comment on column pgkeeper.cluster_plan.pause is
  'off; on: no node is promoted or fenced automatically; ending: resume was requested, and the master''s worker will end the pause.';
-- The rows behind the view lag_history. The master's worker inserts them, and deletes the old ones. Vacuum must
-- not truncate the table, because its exclusive lock would conflict with readers on the standbys.

create table pgkeeper.lag_samples (
  id              bigint      not null generated by default as identity,
  at              timestamptz not null,
  master          text        not null,
  name            text        not null,
  state           text        not null,
  replication_lag bigint,
  apply_lag       bigint,
  time_lag        interval,
  constraint lag_samples_pkey primary key (id)
) with (vacuum_truncate = off);

create index lag_samples_at on pgkeeper.lag_samples (at);

comment on table pgkeeper.lag_samples is 'Samples of pgkeeper.repl_status. Read them through pgkeeper.lag_history.';
comment on column pgkeeper.lag_samples.id is 'Insertion order.';
comment on column pgkeeper.lag_samples.at is 'Time of the sample, by the clock of the master.';
comment on column pgkeeper.lag_samples.master is 'Name of the master that took the sample.';
comment on column pgkeeper.lag_samples.name is 'Name of the standby.';
comment on column pgkeeper.lag_samples.state is 'The state in pg_stat_replication, or disconnected.';
comment on column pgkeeper.lag_samples.replication_lag is 'Bytes that the standby had not flushed.';
comment on column pgkeeper.lag_samples.apply_lag is 'Bytes that the standby had flushed and not replayed.';
comment on column pgkeeper.lag_samples.time_lag is 'Age of the last WAL that the standby had replayed; 0 without lag.';
comment on index pgkeeper.lag_samples_at is 'Finds the samples of a period.';
comment on sequence pgkeeper.lag_samples_id_seq is 'Generates lag_samples.id.';
-- The settings of `pgkeeper set`. Each worker reads them on its local server, checks them on its host, and
-- writes them into that server's configuration. A reset keeps its row, so that a node that was away learns of
-- it. A worker leaves a setting without a row alone.

create table pgkeeper.settings (
  name   text        not null,
  value  text,
  set_at timestamptz not null,
  set_by text        not null,
  system_identifier text,
  constraint settings_pkey primary key (name)
);

comment on table pgkeeper.settings is 'Settings for every node. Change them with pgkeeper set.';
comment on column pgkeeper.settings.name is 'Name of the setting, in lower case.';
comment on column pgkeeper.settings.value is 'The value, as in postgresql.conf. NULL after a reset.';
comment on column pgkeeper.settings.set_at is 'Time of the change. A worker applies a row again when this changes.';
comment on column pgkeeper.settings.set_by is 'The role that made the change.';
comment on column pgkeeper.settings.system_identifier is 'The cluster in which the row was made; NULL if it was restored. Workers apply only the rows of their cluster.';
-- The change that `pgkeeper set` is about to make. Each worker checks it on its host, and applies nothing.

create table pgkeeper.settings_trial (
  id      text  not null,
  changes jsonb not null,
  constraint settings_trial_pkey primary key (id)
);

comment on table pgkeeper.settings_trial is 'A change of settings that the workers are asked to check. Used by pgkeeper set.';
comment on column pgkeeper.settings_trial.id is 'Identifies the change in the answers of the workers.';
comment on column pgkeeper.settings_trial.changes is 'The new value of each setting; null for a reset.';
-- The client rules of `pgkeeper hba`. Each worker reads them on its local server, checks them on its host, and
-- writes them into that server's pg_hba.conf. Removed rules keep their row, so that a node that was away
-- learns of the removal. Without a row, a worker leaves the file alone.

create table pgkeeper.hba (
  stage  text        not null,
  rules  bytea       not null,
  set_at timestamptz not null,
  set_by text        not null,
  system_identifier text,
  constraint hba_pkey primary key (stage),
  constraint hba_stage_check check (stage in ('current', 'trial'))
);

comment on table pgkeeper.hba is 'Lines of pg_hba.conf for every node. Change them with pgkeeper hba.';
comment on column pgkeeper.hba.stage is 'current: the rules that the nodes apply. trial: rules that the workers only check.';
comment on column pgkeeper.hba.rules is 'The file as it was given. pg_hba.conf has no declared encoding.';
comment on column pgkeeper.hba.set_at is 'Time of the change. It identifies the change in the answers of the workers.';
comment on column pgkeeper.hba.set_by is 'The role that made the change.';
comment on column pgkeeper.hba.system_identifier is 'The cluster in which the row was made; NULL if it was restored. Workers apply only the rows of their cluster.';
-- The major upgrade that `pgkeeper upgrade` asks for. A worker acts on the row only while the command's session
-- names its id, so a row in a restored backup starts nothing. pg_upgrade carries the row into the new cluster,
-- where it lists the work that is left.

create table pgkeeper.upgrade (
  id      text  not null,
  plan    jsonb not null,
  pending text[],
  problem text,
  constraint upgrade_pkey primary key (id)
);

comment on table pgkeeper.upgrade is 'The major upgrade that is being checked or carried out. Used by pgkeeper upgrade.';
comment on column pgkeeper.upgrade.id is 'Identifies the upgrade in the requests of the command and in the files of the workers.';
comment on column pgkeeper.upgrade.plan is 'The folder of the new programs, and the options of the command.';
comment on column pgkeeper.upgrade.pending is 'The steps that the new master has yet to do. NULL in the old cluster.';
comment on column pgkeeper.upgrade.problem is 'Why one of those steps has failed.';
-- The last request for a fresh copy of each server. Its worker reads and updates the row on the master, because its
-- own server may be down. An open row expires a minute after changed_at, which a working worker keeps moving.
-- These are no rows of pgkeeper.requests, where a master of release 0.5.0 would take them for a switchover.

create table pgkeeper.rebuilds (
  name         text        not null,
  state        text        not null default 'asked',
  detail       text        not null default '',
  promotion_id uuid,
  asked_at     timestamptz not null default clock_timestamp(),
  changed_at   timestamptz not null default clock_timestamp(),
  constraint rebuilds_pkey primary key (name),
  constraint rebuilds_state_check check (state in ('asked', 'running', 'done', 'failed', 'refused', 'expired'))
);

comment on table pgkeeper.rebuilds is 'The last request of pgkeeper.rebuild for each server, and its outcome.';
comment on column pgkeeper.rebuilds.name is 'Name of the node or replica.';
comment on column pgkeeper.rebuilds.state is 'asked, running, then done, failed, refused or expired.';
comment on column pgkeeper.rebuilds.detail is 'The progress, or the reason for the state.';
comment on column pgkeeper.rebuilds.promotion_id is 'That of cluster_state at the request. No other master or cluster starts it.';
comment on column pgkeeper.rebuilds.asked_at is 'When the request was made.';
comment on column pgkeeper.rebuilds.changed_at is 'When the worker last reported.';
-- The runs of backup_command. The master's worker writes them, and a new master learns here whether a backup is due.
-- Vacuum must not truncate the table, because its exclusive lock would conflict with readers on the standbys.

create table pgkeeper.backups (
  started_at        timestamptz not null,
  ended_at          timestamptz,
  node              text        not null,
  type              text        not null,
  state             text        not null default 'running',
  detail            text        not null default '',
  system_identifier bigint      not null,
  constraint backups_pkey primary key (started_at),
  constraint backups_type_check check (type in ('full', 'incr')),
  constraint backups_state_check check (state in ('running', 'done', 'failed', 'interrupted'))
) with (vacuum_truncate = off);

comment on table pgkeeper.backups is 'The runs of pg_keeper.backup_command. The backup tool may have expired some of them.';
comment on column pgkeeper.backups.started_at is 'When the command started, by the clock of its node.';
comment on column pgkeeper.backups.ended_at is 'When the command ended, or when a master found it interrupted.';
comment on column pgkeeper.backups.node is 'Name of the master that ran the command.';
comment on column pgkeeper.backups.type is 'What the command was asked for: full or incr.';
comment on column pgkeeper.backups.state is 'running, then done, failed or interrupted.';
comment on column pgkeeper.backups.detail is 'The end of the output, or the reason for the state.';
comment on column pgkeeper.backups.system_identifier is 'That of the cluster. A major upgrade changes it, and earlier rows then do not count.';
-- The last request of pgkeeper.backup for each type. A backup that starts after it and succeeds fulfils it.

create table pgkeeper.backup_requests (
  type     text        not null,
  asked_at timestamptz not null,
  constraint backup_requests_pkey primary key (type),
  constraint backup_requests_type_check check (type in ('full', 'incr'))
) with (vacuum_truncate = off);

comment on table pgkeeper.backup_requests is 'The last request of pgkeeper.backup for each type. The runs are in pgkeeper.backups.';
comment on column pgkeeper.backup_requests.type is 'full or incr.';
comment on column pgkeeper.backup_requests.asked_at is 'When the request was made.';
-- The runs of pgkeeper restore test. They are no rows of pgkeeper.backups, where a reader would take them for backups.
-- A running test updates its row every second. Its times have whole milliseconds, by which the test finds the row.

create table pgkeeper.restore_tests (
  started_at        timestamptz not null default date_trunc('milliseconds', clock_timestamp()),
  ended_at          timestamptz,
  duration          interval    generated always as (ended_at - started_at) stored,
  node              text        not null,
  state             text        not null default 'running',
  backup            text,
  detail            text        not null default '',
  changed_at        timestamptz not null default clock_timestamp(),
  system_identifier bigint      not null,
  constraint restore_tests_pkey primary key (started_at),
  constraint restore_tests_state_check check (state in ('running', 'passed', 'failed', 'interrupted'))
) with (vacuum_truncate = off);

-- One test runs at a time.
create unique index restore_tests_running on pgkeeper.restore_tests (state) where state = 'running';

comment on table pgkeeper.restore_tests is 'The runs of pgkeeper restore test, which pg_keeper.restore_test_every schedules.';
comment on column pgkeeper.restore_tests.started_at is 'When the test started, by the clock of the master.';
comment on column pgkeeper.restore_tests.ended_at is 'When the test ended.';
comment on column pgkeeper.restore_tests.duration is 'How long the restore, the replay and the verification took.';
comment on column pgkeeper.restore_tests.node is 'Name of the node that ran the test.';
comment on column pgkeeper.restore_tests.state is 'running, then passed, failed or interrupted. An interruption is no failure.';
comment on column pgkeeper.restore_tests.backup is 'The label of the backup of pgBackRest that has passed.';
comment on column pgkeeper.restore_tests.detail is 'What was verified, or the reason for the state.';
comment on column pgkeeper.restore_tests.changed_at is 'When the test last reported.';
comment on column pgkeeper.restore_tests.system_identifier is 'That of the cluster. A major upgrade changes it, and earlier rows then do not count.';
-- Returns the version of the installed objects, whether they came from the extension or from migrations.

create function pgkeeper.version() returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$ select '0.9.0'::text $$;

comment on function pgkeeper.version() is 'Version of these objects.';
-- Splits a custom setting into number and unit, by PostgreSQL's rules: an integer may be hexadecimal or
-- octal. Both are NULL if the setting is missing, negative or not a number.

create function pgkeeper.setting_quantity(setting text, out amount numeric, out unit text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  part text[] := regexp_match(current_setting(setting, true),
    '^\s*\+?(0[xX][0-9A-Fa-f]{1,15}|(?:[0-9]{1,20}\.?[0-9]{0,20}|\.[0-9]{1,20})(?:[eE][+-]?[0-9]{1,2})?)\s*([a-z]*)\s*$');
begin
  unit := part[2];
  if part[1] ~ '^0[xX]' then
    amount := ('x' || lpad(substr(part[1], 3), 16, '0'))::bit(64)::bigint;
  elsif part[1] ~ '^0[0-7]+$' then
    amount := (select sum(d.digit::numeric * 8::numeric ^ (d.place - 1))
               from string_to_table(reverse(part[1]), null) with ordinality as d(digit, place));
  else
    amount := part[1]::numeric;
  end if;
end
$$;

comment on function pgkeeper.setting_quantity(text) is 'The number and the unit of a setting.';
-- Parses a duration in a custom setting as the worker does: '250us', '500ms', '5s', '1min', '1h' or '1d'. A
-- bare number means seconds.
-- An invalid value gives the fallback, because a typing error must not make a probe fail. `pgkeeper check`
-- reports it.

create function pgkeeper.setting_ms(setting text, fallback_ms integer) returns integer
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  ms numeric := (select q.amount * case q.unit when 'us' then 0.001 when 'ms' then 1 when 's' then 1000 when '' then 1000
                                               when 'min' then 60000 when 'h' then 3600000 when 'd' then 86400000 end
                 from pgkeeper.setting_quantity(setting) q);
begin
  return case when ms between 1 and 2147483647 then round(ms)::integer else fallback_ms end;
end
$$;

comment on function pgkeeper.setting_ms(text, integer) is 'The value of a duration setting, in milliseconds.';
-- Keeps the text of a failing statement out of the server log until the end of the transaction. PostgreSQL
-- logs the statement with every error (log_min_error_statement), including the password in a conninfo.
-- Returns the previous setting, for show_statement. Does nothing unless the role is a superuser or has the
-- grant of deploy/grants.sql.

create function pgkeeper.hide_statement() returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  before text := current_setting('log_min_error_statement');
begin
  perform set_config('log_min_error_statement', 'panic', true);
  return before;
exception when insufficient_privilege then
  return null;
end
$$;

comment on function pgkeeper.hide_statement() is 'Keeps a failing statement out of the log until show_statement, or the end of the transaction.';
-- Undoes hide_statement, so that the rest of the transaction is logged as usual.

create function pgkeeper.show_statement(before text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if before is not null then
    perform set_config('log_min_error_statement', before, true);
  end if;
end
$$;

comment on function pgkeeper.show_statement(text) is
  'Undoes hide_statement. Pass the value that it returned.';
-- One percent-encoded part of a connection URI, decoded; NULL if the encoding is invalid. Bytes outside ASCII
-- come back as octal escapes, because the database's encoding may not have those characters.

create function pgkeeper.uri_decoded(part text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
begin
  if part ~ '%(?![0-9A-Fa-f]{2})|%00' then
    return null;
  end if;
  return (select encode(convert(coalesce(string_agg(coalesce(decode(t.piece[1], 'hex'), convert_to(t.piece[2], 'UTF8')), ''
                                                    order by t.place), ''), 'UTF8', 'UTF8'), 'escape')
          from regexp_matches(btrim(part), '%(..)|([^%]+)', 'g') with ordinality as t(piece, place));
exception when character_not_in_repertoire then
  return null;
end
$$;

comment on function pgkeeper.uri_decoded(text) is 'One part of a connection URI, decoded; NULL if it is invalid.';
-- Returns the keywords of a libpq connection string or URI, in order. A row with a NULL keyword or value
-- marks a syntax error. src/core/formats/conninfo.ts has the same grammar.

create function pgkeeper.conninfo_keywords(conninfo text) returns table (keyword text, value text)
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  uri   text[] := regexp_match(conninfo, '^postgres(?:ql)?://(.*)$');
  rest  text := conninfo;
  part  text[];
  login text;
  item  text;
  hosts text[] := '{}';
  ports text[] := '{}';
begin
  if uri is null then
    while rest !~ '^[ \t-\r]*$' loop
      part := regexp_match(rest, '^([ \t-\r]*([^= \t-\r]*)[ \t-\r]*=[ \t-\r]*)');
      rest := substr(rest, length(part[1]) + 1);
      item := substring(rest from case when rest like '''%' then '^''(?:[^''\\]|\\.)*''' else '^(?:[^ \t-\r\\]|\\.?)*' end);
      return query select part[2], regexp_replace(regexp_replace(item, '^''(.*)''$', '\1'), '\\(.?)', '\1', 'g');
      rest := substr(rest, length(item) + 1);
    end loop;
    return;
  end if;

  login := coalesce(substring(uri[1] from '^[^@/]*@'), '');
  part := regexp_match(left(login, -1), '^([^:]*):?(.*)$')
       || regexp_match(substr(uri[1], length(login) + 1), '^([^/?]*)/?([^?]*)\??(.*)$');
  foreach item in array string_to_array(part[3], ',') loop
    uri := regexp_match(item, '^(?:\[([^]]+)\]|([^:[][^:]*|))(?::( *[0-9]* *))?$');
    if uri is null then
      return next;
    end if;
    hosts := hosts || coalesce(uri[1], uri[2], '');
    ports := ports || coalesce(uri[3], '');
  end loop;
  return query
    select p.name, pgkeeper.uri_decoded(p.encoded)
    from (values ('user', part[1]), ('password', part[2]), ('dbname', part[4]),
                 ('host', array_to_string(hosts, ',')), ('port', array_to_string(ports, ','))) as p(name, encoded)
    where p.encoded <> '';
  return query
    select pgkeeper.uri_decoded(pair[1]), case when cardinality(pair) = 2 then pgkeeper.uri_decoded(pair[2]) end
    from regexp_split_to_table(regexp_replace(nullif(part[5], ''), '&$', ''), '&') as parameter,
         string_to_array(parameter, '=') as pair;
end
$$;

comment on function pgkeeper.conninfo_keywords(text) is 'The keywords of a conninfo in order; a NULL marks a syntax error.';
-- Returns why a worker cannot use a conninfo, or NULL. The result names the keyword and contains no secret.
-- src/core/formats/conninfo-rules.ts has the same rules, and a test compares the two.

create function pgkeeper.conninfo_problem(conninfo text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  fixed constant jsonb := '{
    "channel_binding": "disable|prefer|require", "gssencmode": "disable|prefer|require", "load_balance_hosts": "disable|random",
    "max_protocol_version": "3\\.0|3\\.2|latest", "min_protocol_version": "3\\.0|3\\.2|latest",
    "sslcertmode": "disable|allow|require", "sslmode": "disable|allow|prefer|require|verify-ca|verify-full",
    "sslnegotiation": "postgres|direct", "target_session_attrs": "any|read-write|read-only|primary|standby|prefer-standby"}';
  integers constant text[] := '{connect_timeout, keepalives, keepalives_count, keepalives_idle, keepalives_interval, tcp_user_timeout}';
  secrets  constant text[] := '{password, sslpassword, oauth_client_secret, scram_client_key, scram_server_key}';
  free     constant text[] := '{application_name, client_encoding, dbname, fallback_application_name, gssdelegation, gsslib, host,
    hostaddr, krbsrvname, oauth_ca_file, oauth_client_id, oauth_issuer, oauth_scope, options, passfile, port, replication, require_auth,
    requirepeer, service, servicefile, ssl_max_protocol_version, ssl_min_protocol_version, sslcert, sslcompression, sslcrl, sslcrldir, sslkey,
    sslkeylogfile, sslrootcert, sslsni, user}';
  method   constant text := '(password|md5|gss|sspi|scram-sha-256|oauth|none)';
  is_uri   constant boolean := conninfo ~ '^postgres(ql)?://';
  -- An unknown keyword may be the rest of a password that lacks its quotes or its encoding.
  in_secret boolean := is_uri and conninfo ~ '\?.*@';
  given    jsonb := '{}';
  keyword  text;
  value    text;
  amount   numeric;
  problem  text;
begin
  for keyword, value in select * from pgkeeper.conninfo_keywords(conninfo) loop
    if keyword is null or value is null then
      return 'it has a syntax error; ' || case when is_uri then 'write special characters in a URI as %XX'
                                               else 'write keyword=value, and put a value with blanks in single quotes' end;
    elsif keyword = 'requiressl' or is_uri and keyword = 'ssl' and value = 'true' then
      value := case when keyword = 'ssl' or value like '1%' then 'require' else 'prefer' end;
      keyword := 'sslmode';
    elsif not fixed ? keyword and keyword <> all (integers || secrets || free) then
      return format('invalid connection option "%s"', case when in_secret then '***' else keyword end);
    end if;
    in_secret := keyword = any (secrets) or is_uri and in_secret;
    given := given || jsonb_build_object(keyword, value);
  end loop;

  for keyword, value in select * from jsonb_each_text(given) loop
    amount := substring(value from '^\s*([+-]?[0-9]{1,100})\s*$')::numeric;
    problem := case
      when keyword in ('host', 'hostaddr', 'port') and value like '%,%'
        then format('%s is a list, but a registered conninfo must name one server', keyword)
      when value !~ ('^(' || (fixed ->> keyword) || ')$')
        then format('invalid %s value; use one of %s', keyword, replace(replace(fixed ->> keyword, '|', ', '), '\', ''))
      when keyword = any (integers) and (abs(amount) < 2147483648) is not true
        then format('invalid %s value; use an integer', keyword)
      when keyword = 'port' and value <> '' and (amount between 1 and 65535) is not true
        then 'invalid port number'
      when keyword like 'ssl\_m%' and lower(value collate "C") !~ '^(|tlsv1(\.[123])?)$'
        then format('invalid %s value; use one of TLSv1, TLSv1.1, TLSv1.2, TLSv1.3', keyword)
      when keyword = 'require_auth' and (value !~ format('^(|%1$s(,%1$s)*|!%1$s(,!%1$s)*)$', method) or value ~ '\m([^,!]+),(.*,)?!?\1\M')
        then 'invalid require_auth value; name each method once, with ! before all or none of them'
      when keyword = 'target_session_attrs' and value not in ('any', 'prefer-standby')
        then format('target_session_attrs=%s fails when the server changes its role; remove it', value)
      when keyword = 'replication' and lower(value collate "C") !~ '^(|0|off?|no?|f(a(l(se?)?)?)?)$'
        then 'replication does not open an ordinary session; remove it'
      when keyword in ('gssencmode', 'sslcertmode') and value = 'require' or keyword = 'min_protocol_version' and value <> '3.0'
        then format('%s=%s is not supported by pgkeeper; remove it', keyword, value)
      when keyword like 'scram\_%'
        then format('%s is not supported by pgkeeper; use a password', keyword)
      -- libpq ignores requirepeer over TCP.
      when keyword = 'requirepeer' and value <> '' and (given ->> 'hostaddr' <> '' or given ->> 'host' ~ '^[^/@]') is not true
        then 'requirepeer is not supported by pgkeeper; remove it'
      when keyword = 'sslrootcert' and value = 'system' and given ->> 'sslmode' <> 'verify-full'
        then 'sslmode is too weak for sslrootcert=system; use sslmode=verify-full'
      when keyword = 'sslnegotiation' and value = 'direct' and given ->> 'sslmode' in ('disable', 'allow', 'prefer')
        then 'sslmode is too weak for sslnegotiation=direct; use sslmode=require or stronger'
      when keyword = 'ssl_max_protocol_version' and value <> ''
           and lower(value collate "C") < lower(coalesce(given ->> 'ssl_min_protocol_version', 'TLSv1.2') collate "C")
        then 'ssl_max_protocol_version is below ssl_min_protocol_version' end;
    exit when problem is not null;
  end loop;
  return problem;
end
$$;

comment on function pgkeeper.conninfo_problem(text) is 'Why a worker cannot use a conninfo; NULL if it can.';
-- Refuses a conninfo that a worker cannot use. libpq accepts more than the workers do, so a test connection
-- through dblink is not enough.

create function pgkeeper.check_conninfo(node text, conninfo text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  problem text := pgkeeper.conninfo_problem(conninfo);
begin
  if problem is not null then
    perform pgkeeper.hide_statement();
    raise exception 'the workers cannot use the conninfo of "%": %', node, problem
      using errcode = 'invalid_parameter_value', hint = 'Correct the conninfo and try again. Nothing was stored.';
  end if;
end
$$;

comment on function pgkeeper.check_conninfo(text, text) is 'Refuses a conninfo that a worker cannot use.';
-- Adds a default for one keyword to a conninfo. libpq uses the last occurrence of a keyword, so putting the
-- default first needs no parsing and cannot corrupt what follows. In a URI, the keywords begin at the first
-- "?" after the user part. The value must not need quoting.

create function pgkeeper.conninfo_default(conninfo text, keyword text, value text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  part text[];
begin
  if conninfo !~ '^postgres(ql)?://' then
    return keyword || '=' || value || ' ' || conninfo;
  end if;
  part := regexp_match(conninfo, '^(postgres(?:ql)?://(?:[^@/]*@)?[^?]*)(?:\?(.*))?$');
  return part[1] || '?' || keyword || '=' || value || coalesce('&' || nullif(part[2], ''), '');
end
$$;

comment on function pgkeeper.conninfo_default(text, text, text) is
  'The conninfo with a default value for one keyword.';
-- Appends a keyword to a conninfo, overriding any earlier value. Returns NULL if nothing can be appended:
-- after an empty value ("password="), libpq would read the new keyword as that value, and a trailing
-- backslash would escape the separating space.

create function pgkeeper.conninfo_override(conninfo text, keyword text, value text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
begin
  if conninfo ~ '^postgres(ql)?://' then
    -- Encode only the characters that occur in addresses and names. Other values are not passed for a URI.
    return conninfo
      || case when substring(conninfo from '^postgres(?:ql)?://(?:[^@/]*@)?(.*)$') not like '%?%' then '?'
              when conninfo ~ '&$|^[^?]*\?$' then '' else '&' end
      || keyword || '='
      || replace(replace(replace(replace(replace(value, '%', '%25'), '/', '%2F'), ' ', '%20'), '&', '%26'), '=', '%3D');
  elsif conninfo ~ '[=\\]\s*$' then
    return null;
  end if;
  return conninfo || ' ' || keyword || '=''' || replace(replace(value, '\', '\\'), '''', '\''') || '''';
end
$$;

comment on function pgkeeper.conninfo_override(text, text, text) is
  'The conninfo with the value of one keyword overridden.';
-- Returns why a connection failed, in a form that is safe to show. libpq's text repeats parts of the
-- connection string, and even parts of a password if it cannot parse the string.
-- Only two kinds of lines are kept, without the address that precedes the reason: libpq's own messages in
-- English, and a server's message in any language, which follows its severity, a colon and two spaces.
-- Everything in quotation marks is masked (user, database, host name), except the client address that
-- pg_hba.conf lacks, and a database or role that the server has found: its name is no part of a password.

create function pgkeeper.connection_failure(state text, detail text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  -- The quotation marks of English and of PostgreSQL's translations, as code points so that they work in any
  -- server encoding.
  quotes constant text := '"\u00ab\u00bb\u201c-\u201e\u300c\u300d';
  reason text;
begin
  if state = '2F003' then
    return 'dblink asks a role that is not superuser for a password in the conninfo, and the other server must use password authentication';
  end if;
  reason := substring(detail from '(?n)^connection to server .* failed: FATAL:  ((?:permission denied for database|too many connections for (?:database|role)) ".*")$');
  if reason is not null then
    return reason;
  end if;
  select string_agg(distinct regexp_replace(masked.text, '^.* failed: (?:\S+:  )?|^.*:  ', ''), '; ')
    into reason
    from regexp_split_to_table(detail, '\n') as line(text),
         regexp_replace(regexp_replace(line.text, 'from host "([0-9a-f.:]+)"', 'from host \1'),
                        format('[%1$s][^%1$s]*[%1$s]', quotes), '"***"', 'g') as masked(text)
    where line.text ~ '^connection to server .* failed: |^could not translate host name '
       or masked.text ~ '\S:  \S' and line.text !~ '://';
  return coalesce(nullif(reason, ''), 'libpq does not accept the connection string, or its message is withheld because it may contain the password');
end
$$;

comment on function pgkeeper.connection_failure(text, text) is 'Why a connection failed, without any value of the conninfo.';
-- dblink may be installed in any schema. Look the schema up, because another role could shadow dblink's
-- functions on a search_path.

create function pgkeeper.dblink_schema() returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  found_schema text;
begin
  select quote_ident(n.nspname) into found_schema
    from pg_extension e join pg_namespace n on n.oid = e.extnamespace
    where e.extname = 'dblink';
  if found_schema is null then
    raise exception 'the extension dblink is not installed in this database'
      using errcode = 'undefined_object', hint = 'Run CREATE EXTENSION dblink; on the master.';
  end if;
  return found_schema;
end
$$;

comment on function pgkeeper.dblink_schema() is 'Quoted name of the schema in which dblink is installed.';
-- Opens a dblink connection under a unique name, and returns that name. The caller must close it, because
-- dblink's connections outlive a failed transaction.
-- For a non-superuser, dblink_connect requires password authentication. dblink_connect_u does not, so it is
-- used if an administrator has granted it to the role (see deploy/grants.sql).

create function pgkeeper.link_open(conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  dblink  text := pgkeeper.dblink_schema();
  link    text := 'pgkeeper_' || gen_random_uuid();
  connect text := 'dblink_connect';
begin
  if has_function_privilege(dblink || '.dblink_connect_u(text,text)', 'execute') then
    connect := 'dblink_connect_u';
  end if;
  execute format('select %s.%I($1, $2)', dblink, connect) using link, conninfo;
  return link;
end
$$;

comment on function pgkeeper.link_open(text) is 'Opens a dblink connection; the caller closes it.';
-- Sends statements, the last of which returns one text value, and waits for that value until the deadline. A
-- plain dblink() would wait for a hung server for ever. The poll interval grows from 1 to 20 ms.
-- The defaults of the remote server and role are overridden first: a standby refuses serializable
-- transactions, and a short timeout would look like a dead server. SET LOCAL leaves nothing behind in a
-- connection pooler.
-- SHOW is sent alone. It depends on none of these defaults, and `pgkeeper check` sends it on replication
-- connections, which accept no SQL.

create function pgkeeper.link_answer(link text, query text, deadline timestamptz) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  dblink  text := pgkeeper.dblink_schema();
  left_ms bigint := greatest(extract(epoch from deadline - clock_timestamp()) * 1000, 0);
  pause   double precision := 0.001;
  busy    integer;
  result  text;
  results bigint;
  answer  text;
begin
  execute format('select %s.dblink_send_query($1, $2)', dblink) using link, case when query like 'SHOW %' then query else format(
    'set transaction isolation level read committed; set local statement_timeout = %s; set local lock_timeout = 0;'
    ' set local role none; set local search_path = pg_catalog, pg_temp; set local exit_on_error = off; set local jit = off;'
    ' select case when current_setting(''transaction_timeout'', true) <> ''0'' then set_config(''transaction_timeout'', ''0'', true) end; %s',
    least(left_ms + 1000, 2147483647), query) end;
  -- One result for each statement. The connection takes no other query until an empty result has been read.
  loop
    execute format('select %s.dblink_is_busy($1)', dblink) into busy using link;
    if busy = 0 then
      execute format('select count(*), min(a.answer) from %s.dblink_get_result($1) as a(answer text)', dblink)
        into results, result using link;
      exit when results = 0;
      answer := result;
    elsif clock_timestamp() >= deadline then
      raise exception 'no answer in time' using errcode = 'connection_failure';
    else
      perform pg_sleep(pause);
      pause := least(pause * 1.5, 0.02);
    end if;
  end loop;
  return answer;
end
$$;

comment on function pgkeeper.link_answer(text, text, timestamptz) is 'The answer to one query over a dblink connection, or an error at the deadline.';
-- Gives a second session of this server the statement logging of this session. A caller may have switched
-- logging off because a conninfo has a password in it, and the second session is about to get that conninfo.
-- A setting that the role of the second session may not change stays as it is.

create function pgkeeper.link_copy_logging(link text, deadline timestamptz) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  changes text;
begin
  select string_agg(format('(%L, %L)', s.name, current_setting(s.name)), ', ') into changes
    from pg_settings s
    where s.name in ('log_statement', 'log_min_duration_statement', 'log_min_duration_sample',
                     'log_transaction_sample_rate', 'log_min_error_statement');
  perform pgkeeper.link_answer(link, format(
    'select count(set_config(name, value, false))::text from (values %s) as wanted (name, value)'
    ' where current_setting(name) <> value and %s',
    changes,
    case when current_setting('server_version_num')::integer >= 150000 then 'has_parameter_privilege(name, ''set'')'
         else 'current_setting(''is_superuser'')::boolean' end), deadline);
end
$$;

comment on function pgkeeper.link_copy_logging(text, timestamptz) is
  'Gives a second session of this server the statement logging of this session.';
-- Closes a connection of link_open; never fails.

create function pgkeeper.link_close(link text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
begin
  execute format('select %s.dblink_disconnect($1)', pgkeeper.dblink_schema()) using link;
exception when others then
  null; -- the connection is already closed
end
$$;

comment on function pgkeeper.link_close(text) is 'Closes a dblink connection of link_open.';
-- Runs a query that returns one text value on another server, from this session. Returns {"answer": text} or
-- {"failure": reason, "cause": code}, with "refused": true if that server rejected the connection. The code is
-- timeout, needs-password, connection or statement. A fault of that server never raises an error.
-- Before PostgreSQL 16, dblink waits for connect_timeout: whole seconds, at least 2, for each address of the
-- host name. From 16 on, dblink ignores connect_timeout, and only a cancel ends the wait. The caller must
-- then set statement_timeout or use ask_through_loopback. A cancel after the deadline counts as "no answer".

create function pgkeeper.ask_directly(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
set exit_on_error = off
as $$
declare
  deadline timestamptz := clock_timestamp() + timeout_ms * interval '1 ms';
  link     text;
  answer   text;
  failure  text;
  cause    text;
  state    text;
  detail   text;
  refused  boolean;
begin
  begin
    -- connection_failure can show libpq's own reasons only in English.
    perform set_config('lc_messages', 'C', true);
  exception when insufficient_privilege then
    null;
  end;
  begin
    link := pgkeeper.link_open(pgkeeper.conninfo_default(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text));
    answer := pgkeeper.link_answer(link, query, deadline);
  exception
    when undefined_object then
      raise; -- dblink is not installed on this server
    when others then
      get stacked diagnostics state = returned_sqlstate, detail = pg_exception_detail;
      -- In every language, a server's message follows its severity, a colon and two spaces. fe_sendauth is
      -- not translated.
      refused := link is null and detail ~ '\S:  \S|fe_sendauth: ';
      cause := case
        -- connect_timeout counts whole seconds and may expire one second early. The elapsed time identifies a
        -- timeout in any language.
        when link is null and not refused
             and clock_timestamp() >= deadline - least(1000, timeout_ms - 900) * interval '1 ms' then 'timeout'
        when link is null then case when state = '2F003' then 'needs-password' else 'connection' end
        when state like '08%' then 'timeout'
        else 'statement' end;
      failure := case
        when cause = 'statement' then 'the server answered with an error, SQLSTATE ' || state
        when cause <> 'timeout' then pgkeeper.connection_failure(state, detail)
        when link is null then 'no answer in time'
        else 'the connection was lost or gave no answer in time' end;
  end;
  perform pgkeeper.link_close(link);
  return jsonb_strip_nulls(jsonb_build_object('answer', answer, 'failure', failure, 'cause', cause,
                                              'refused', nullif(refused, false)));
exception when query_canceled then
  perform pgkeeper.link_close(link);
  if clock_timestamp() < deadline then
    raise; -- this session was cancelled, which says nothing about the other server
  end if;
  return jsonb_build_object('failure', 'no answer in time', 'cause', 'timeout');
end
$$;

comment on function pgkeeper.ask_directly(text, text, integer) is 'Queries another server from this session.';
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
-- Queries another server through a second session on this server. That session has a statement_timeout and
-- can be abandoned. From PostgreSQL 16 on, nothing else ends dblink's wait for a hung server. Returns NULL if
-- no second session can be opened.
-- The conninfo is passed as a session setting. A cancelled statement is logged with its text, so that
-- statement must not contain the conninfo.

create function pgkeeper.ask_through_loopback(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  deadline timestamptz := clock_timestamp() + (timeout_ms + 500) * interval '1 ms';
  here     text;
  link     text;
  answer   text;
  asked_at timestamptz;
begin
  for here in select c from pgkeeper.loopback_conninfos(conninfo) as c loop
    begin
      link := null;
      link := pgkeeper.link_open(here);
      perform pgkeeper.link_copy_logging(link, deadline);
      answer := pgkeeper.link_answer(link, format(
        'select (has_function_privilege(''pgkeeper.ask_directly(text,text,integer)'', ''execute'')'
        ' and set_config(''pg_keeper.asked_conninfo'', %L, false) is not null'
        ' and set_config(''pg_keeper.asked_query'', %L, false) is not null)::text',
        conninfo, query), deadline);
      exit when answer = 'true';
      perform pgkeeper.link_close(link);
    exception
      when query_canceled then
        perform pgkeeper.link_close(link);
        raise;
      when others then
        perform pgkeeper.link_close(link);
        answer := null;
    end;
  end loop;
  if answer is distinct from 'true' then
    return null;
  end if;
  asked_at := clock_timestamp();
  begin
    answer := pgkeeper.link_answer(link, format(
      'set local statement_timeout = %s;'
      ' select pgkeeper.ask_directly(current_setting(''pg_keeper.asked_conninfo''), current_setting(''pg_keeper.asked_query''), %s)::text',
      timeout_ms, greatest(timeout_ms - 50, 1)), deadline);
  exception
    when query_canceled or others then
      -- The second session's statement_timeout has the same SQLSTATE as a cancel of this session.
      if sqlstate = '57014' and clock_timestamp() < asked_at + timeout_ms * interval '1 ms' then
        perform pgkeeper.link_close(link);
        raise; -- this session was cancelled
      end if;
      answer := jsonb_build_object('failure', 'no answer in time', 'cause', 'timeout')::text;
  end;
  perform pgkeeper.link_close(link);
  return answer::jsonb;
end
$$;

comment on function pgkeeper.ask_through_loopback(text, text, integer) is
  'Queries another server through a second session on this server.';
-- Runs a query that returns one text value on another server, with a timeout that works on every PostgreSQL
-- version. Returns {"answer": text} or {"failure": reason}.

create function pgkeeper.ask(conninfo text, query text, timeout_ms integer) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  bound_ms bigint := (select s.setting::bigint from pg_settings s where s.name = 'statement_timeout');
  answer   jsonb;
begin
  -- Before PostgreSQL 16, dblink obeys connect_timeout. A short statement_timeout of the caller works too.
  if current_setting('server_version_num')::integer < 160000 or bound_ms between 1 and timeout_ms + 2000 then
    return pgkeeper.ask_directly(conninfo, query, timeout_ms);
  end if;
  answer := pgkeeper.ask_through_loopback(conninfo, query, timeout_ms);
  if answer is not null then
    return answer;
  elsif bound_ms > 0 then
    return pgkeeper.ask_directly(conninfo, query, timeout_ms);
  end if;
  raise exception 'cannot query another server with a timeout: this server refuses the loopback connection that is needed for it'
    using errcode = 'object_not_in_prerequisite_state',
          hint = format('%sOr run SET statement_timeout = %L in this session and try again.',
                        case when (select r.rolsuper from pg_roles r where r.rolname = current_user)
                             then 'In pg_hba.conf, allow the superuser to connect by local socket or from the address of this server. '
                             else 'A role that is not superuser needs a password in the conninfo, or the right to connect without one '
                                  '(deploy/grants.sql). ' end, timeout_ms || 'ms');
end
$$;

comment on function pgkeeper.ask(text, text, integer) is 'Queries another server, with a timeout.';
-- Returns true if the given server answers SELECT 1 from here, and false in every other case. NULL and the
-- empty string give false too, because libpq would take them to mean the local server.
-- The timeout is timeout_ms. Before PostgreSQL 16, a hanging connection attempt takes timeout_ms rounded up
-- to seconds, at least 2 s, for each address of the host name. The timeout does not cover name resolution.

create function pgkeeper.indirect_polling(conninfo text, timeout_ms integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  bounded text := conninfo;
  logged  text := pgkeeper.hide_statement();
  answers boolean := false;
begin
  if timeout_ms is null or timeout_ms < 1 then
    raise exception 'timeout_ms must be at least 1' using errcode = 'invalid_parameter_value';
  end if;
  if coalesce(btrim(conninfo), '') <> '' then
    if conninfo like '%connect_timeout%' then
      -- The conninfo's own connect_timeout may be longer than timeout_ms.
      bounded := coalesce(pgkeeper.conninfo_override(conninfo, 'connect_timeout', ceil(timeout_ms / 1000.0)::text), conninfo);
    end if;
    answers := coalesce(pgkeeper.ask(bounded, 'select 1::text', timeout_ms) ->> 'answer' = '1', false);
  end if;
  perform pgkeeper.show_statement(logged);
  return answers;
end
$$;

comment on function pgkeeper.indirect_polling(text, integer) is 'True if the given server answers SELECT 1 within timeout_ms; works on standbys.';
-- The signature of pg_keeper 2.0. The timeout is pg_keeper.keepalive_time.

create function pgkeeper.indirect_polling(conninfo text) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select pgkeeper.indirect_polling(conninfo, pgkeeper.setting_ms('pg_keeper.keepalive_time',
                                                                 pgkeeper.setting_ms('pg_keeper.keepalives_time', 5000)))
$$;

comment on function pgkeeper.indirect_polling(text) is 'True if the given server answers SELECT 1 within pg_keeper.keepalive_time; works on standbys.';
-- Kept for old scripts, which signalled a worker to reload the registry. It sends a NOTIFY instead of a
-- signal.

create function pgkeeper.indirect_kill(signal text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  state record;
begin
  if signal is null or upper(signal collate "C") not in ('SIGUSR1', 'SIGUSR2') then
    raise exception 'unknown signal %', coalesce(quote_literal(left(signal, 63)), 'NULL')
      using errcode = 'invalid_parameter_value', hint = 'Give ''SIGUSR1'' or ''SIGUSR2''. Both make every worker reload the registry.';
  end if;
  perform pgkeeper.refuse_on_standby('indirect_kill');
  select c.version, c.epoch into strict state from pgkeeper.cluster_state c;
  perform pg_notify('pgkeeper', format('{"version":%s,"epoch":%s}', state.version, state.epoch));
  return true;
end
$$;

comment on function pgkeeper.indirect_kill(text) is
  'Makes all workers reload the registry. Kept for old scripts.';
-- Raises an error on a standby, and names the master. The pgkeeper command recognises this error by the
-- function's name in its context.

create function pgkeeper.refuse_on_standby(what text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  master text;
begin
  if not pg_is_in_recovery() then
    return;
  end if;
  select n.name into master from pgkeeper.node_info n where n.is_master;
  raise exception '%', case when master is null then format('%s works on the master only, and this server is a standby', what)
                            else format('run this on the master, which is "%s": this server is a standby', master) end
    using errcode = 'read_only_sql_transaction',
          hint = format('%s writes, and a standby takes no writes; connect to the master and run it there.', what);
end
$$;

comment on function pgkeeper.refuse_on_standby(text) is 'Raises an error naming the master when run on a standby.';
-- Runs the client's statement in a second session of the same role, READ COMMITTED and READ WRITE, and
-- returns its result as text. A function cannot change those two modes for its own transaction.
-- The second session commits by itself. So this is done only if the statement is one call with constant
-- arguments, outside a transaction block. Otherwise, or without a second session, the result is NULL.

create function pgkeeper.repeat_in_own_session(conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
set exit_on_error = off
as $$
declare
  sole_call text := substring(current_query() collate "C"
    from '(?i)^\s*select\s+(?:\*\s+from\s+)?(pgkeeper\.\w+\s*\((?:''[^'']*''|[\w\s,=>"])*\))(?:\s+as\s+\w+)?\s*;?\s*$');
  here      text;
  link      text;
  answer    text;
begin
  if sole_call is null or statement_timestamp() <> transaction_timestamp() then
    return null;
  end if;
  for here in select c from pgkeeper.loopback_conninfos(conninfo) as c loop
    begin
      link := pgkeeper.link_open(here);
      exit when current_user = pgkeeper.link_answer(link, 'set default_transaction_read_only = off; select current_user::text',
                                                    clock_timestamp() + interval '2 s');
    exception when others then
      null; -- try the next conninfo
    end;
    perform pgkeeper.link_close(link);
    link := null;
  end loop;
  if link is null then
    return null;
  end if;
  begin
    perform pgkeeper.link_copy_logging(link, clock_timestamp() + interval '5 s');
    answer := pgkeeper.link_answer(link, format('select %s::text', sole_call), clock_timestamp() + interval '5 min');
  exception when query_canceled or others then
    execute format('select %s.dblink_cancel_query($1)', pgkeeper.dblink_schema()) using link;
    perform pgkeeper.link_close(link);
    raise;
  end;
  perform pgkeeper.link_close(link);
  return answer;
end
$$;

comment on function pgkeeper.repeat_in_own_session(text) is
  'Runs a sole call of a pgkeeper function in a READ COMMITTED, READ WRITE session; NULL if that is not possible.';
-- The first step of every function that changes the registry. It makes the change independent of these
-- defaults of the server, the database and the role:
-- - default_transaction_isolation: above READ COMMITTED, a worker's concurrent write would cause a
--   serialization failure.
-- - default_transaction_read_only: it is obeyed only if the client has set it.
-- - session_replication_role: "replica" would skip the triggers that notify the workers.
-- It refuses to add a server on a major version that this release does not know (src/core/formats/postgres-versions.ts).
-- It refuses a switchover or a pause while the master lives on its permit (src/cluster/requests/require-lease.ts). Nobody
-- would carry out the switchover. The pause would not stand the guard down, and would block the failover after a kill.
-- Returns NULL if the caller must make the change. Otherwise a second session has made it, and this is its
-- result.

create function pgkeeper.begin_change(what text, conninfo text) returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  read_only boolean := current_setting('transaction_read_only')::boolean;
  answer    text;
  permit    text;
  major     integer := current_setting('server_version_num')::integer / 10000;
  oldest    constant integer := 14;
  newest    constant integer := 19;
begin
  perform pgkeeper.refuse_on_standby(what);
  if what in ('add_node', 'add_replica', 'add_witness', 'make_node') and major not between oldest and newest then
    raise exception 'this server runs PostgreSQL %, but these objects of pgkeeper support only % to %', major, oldest, newest
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Use a supported version, or upgrade the objects to a release of pgkeeper that supports this one.';
  end if;
  if what in ('switchover', 'pause') and current_setting('pg_keeper.gate_version', true) not in ('', '2', '3') then
    -- A worker that has just started needs a moment for its votes. The lease of one that has left is about to end.
    for attempt in 0 .. 30 loop
      permit := current_setting('pg_keeper.permit_state', true)::json ->> 'state';
      exit when permit is null or permit not in ('ready', 'in-use');
      exit when permit = 'ready' and exists (select from pg_stat_activity a where a.application_name like 'pgk master:%');
      if attempt = 30 then
        raise exception '%: the master has no lease, so nothing was changed', what
          using errcode = 'object_not_in_prerequisite_state',
                hint = 'Start the master''s worker. If it runs, it must reach a majority of the voters: see its log. '
                       'To replace the master without its worker, stop its server.';
      end if;
      perform pg_sleep(0.1), pg_stat_clear_snapshot();
    end loop;
  end if;
  if (case when read_only
           then (select s.source not in ('client', 'session') from pg_settings s where s.name = 'default_transaction_read_only')
           else current_setting('transaction_isolation') in ('repeatable read', 'serializable') end) then
    answer := pgkeeper.repeat_in_own_session(conninfo);
  end if;
  if answer is not null then
    return answer;
  elsif read_only then
    raise exception '% writes, and this transaction is read-only', what
      using errcode = 'read_only_sql_transaction', hint = 'Run SET default_transaction_read_only = off; then try again.';
  elsif current_setting('session_replication_role') = 'replica' then
    begin
      perform set_config('session_replication_role', 'origin', true);
    exception when insufficient_privilege then
      raise exception '% needs the triggers of the registry, and session_replication_role = replica turns them off', what
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('As a superuser: ALTER ROLE %I SET session_replication_role = origin; then connect again.', session_user);
    end;
  end if;
  return null;
end
$$;

comment on function pgkeeper.begin_change(text, text) is
  'Prepares a change of the registry. A non-NULL result means that a second session has already made the change.';
-- Returns node_info and witness_info in the format of cluster_state.voters. "database" is where the vote is
-- taken; add_node ensures that it is the registry's database on every node.
-- These keys appear only when set: zone, maintenance, priority and replication hosts in their node, pause in
-- every node, and the open request in the master. The replicas are a key of the first node, because workers of 0.2.0
-- would give an entry of its own a vote.

create function pgkeeper.registry_json() returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(jsonb_agg(v.voter order by v.seqno), '[]')
  from (select n.seqno, jsonb_build_object('name', n.name, 'kind', 'node', 'conninfo', n.conninfo,
                                           'database', current_database(), 'seqno', n.seqno)
                        || jsonb_strip_nulls(jsonb_build_object(
                             'maintenance', nullif(p.maintenance, false), 'priority', p.priority, 'zone', z.zone,
                             'replicationHost', h.host, 'formerReplicationHost', h.former_host,
                             'pause', (select nullif(c.pause, 'off') from pgkeeper.cluster_plan c)))
                        || coalesce((select jsonb_build_object('request', jsonb_build_object(
                                              'id', r.id, 'kind', r.kind, 'target', r.target, 'state', r.state, 'epoch', r.epoch)
                                              || jsonb_strip_nulls(jsonb_build_object('checksProxies', r.options -> 'check_proxies')))
                                     from pgkeeper.requests r
                                     where n.is_master and r.state in ('asked', 'running', 'handing-over')), '{}')
                        || coalesce((select jsonb_build_object('replicas', jsonb_agg(jsonb_build_object(
                                              'name', r.name, 'conninfo', r.conninfo, 'upstream', r.upstream, 'seqno', r.seqno) order by r.seqno))
                                     from pgkeeper.replica_info r
                                     where n.seqno = (select min(f.seqno) from pgkeeper.node_info f)
                                     having count(*) > 0), '{}') as voter
        from pgkeeper.node_info n
        left join pgkeeper.node_plan p on p.name = n.name
        left join pgkeeper.replication_hosts h on h.name = n.name
        left join pgkeeper.zones z on z.name = n.name
        union all
        select w.seqno, jsonb_build_object('name', w.name, 'kind', 'witness', 'conninfo', w.conninfo,
                                           'database', w.database, 'seqno', w.seqno,
                                           'identity', jsonb_build_object('token', w.token, 'systemIdentifier', w.system_identifier,
                                                                          'timeline', w.timeline, 'address', w.address))
                        || jsonb_strip_nulls(jsonb_build_object('zone', z.zone))
        from pgkeeper.witness_info w
        left join pgkeeper.zones z on z.name = w.name) v
$$;

comment on function pgkeeper.registry_json() is
  'node_info and witness_info in the format of cluster_state.voters, with zones, maintenance, priority, pause, the open request and the replicas.';
-- Returns the version for a change of the registry. The version rises by one per transaction, however many
-- statements it has. A transaction-local setting records the increment, so ROLLBACK TO SAVEPOINT undoes both
-- together. The caller must have locked the row of cluster_state.

create function pgkeeper.next_version(present bigint) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  this text := pg_current_xact_id()::text;
begin
  if current_setting('pg_keeper.version_raised_by', true) = this then
    return present;
  end if;
  perform set_config('pg_keeper.version_raised_by', this, true);
  return present + 1;
end
$$;

comment on function pgkeeper.next_version(bigint) is 'The version a change of the registry gets in this transaction.';
-- Every transaction that locks the row of cluster_state calls this. The master's worker must update that row,
-- sometimes under a commit hold, so no transaction may block it for long:
-- - The commit does not wait for standbys, which may be down. It is flushed even with synchronous_commit =
--   off, because a notified worker assumes that the next flush position it reads includes the change.
-- - A transaction that is idle for 10 s is terminated, because the worker's role may not terminate a
--   superuser's session. A worker's own session is exempt, because it holds votes.
-- Both settings last until the end of the transaction.

create function pgkeeper.give_way() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_commit') <> 'local' then
    perform set_config('synchronous_commit', 'local', true);
  end if;
  if current_setting('application_name') not like 'pgk %'
     -- 0 means no timeout
     and pgkeeper.setting_ms('idle_in_transaction_session_timeout', 2147483647) > 10000 then
    perform set_config('idle_in_transaction_session_timeout', '10s', true);
  end if;
end
$$;

comment on function pgkeeper.give_way() is
  'For transactions that lock cluster_state: the commit waits for no standby, and an idle transaction is terminated after 10 s.';
-- Returns the configured synchronous_standby_names: the value that the master's worker recorded, or else this
-- server's setting. The worker's commit hold (pgkeeper_hold) does not count as configured.

create function pgkeeper.sync_wish() returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce((select nullif(btrim(c.sync_wish), '') from pgkeeper.cluster_state c),
                  case when current_setting('synchronous_standby_names') ~ '(^|[^A-Za-z0-9_$])pgkeeper_hold($|[^A-Za-z0-9_$])' then ''
                       else current_setting('synchronous_standby_names') end)
$$;

comment on function pgkeeper.sync_wish() is 'The configured synchronous_standby_names.';
-- Extracts the names from a synchronous_standby_names value, in order. It accepts a plain list, N (a, b),
-- FIRST N (a, b), ANY N (a, b) and quoted names. The server has already checked the syntax.

create function pgkeeper.wished_names(setting text) returns table (place bigint, name text)
language sql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
  select t.place, coalesce(replace(t.token[1], '""', '"'), t.token[2])
  from regexp_matches(coalesce(substring(setting collate "C" from '(?i)^\s*(?:(?:first|any)\s+)?\d+\s*\((.*)\)\s*$'), setting),
                      '"((?:[^"]|"")+)"|([^\s,()"]+)', 'g') with ordinality as t(token, place)
$$;

comment on function pgkeeper.wished_names(text) is 'The names in a synchronous_standby_names, in order.';
-- Sets is_sync: the configured synchronous_standby_names lists the standby. Case is ignored, and "*" matches every node.
-- is_nextmaster belongs to the master's worker, which knows the election's ranking. Only while none runs does it follow
-- the rule of pg_keeper 2.0: the first listed standby, or else that with the lowest seqno.
-- It takes two updates, because the unique index forbids two next masters even within one statement.

create function pgkeeper.refresh_flags() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  wish text := pgkeeper.sync_wish();
  next integer;
begin
  select n.seqno into next
    from pgkeeper.node_info n
    left join pgkeeper.wished_names(wish) w on lower(w.name collate "C") in (lower(n.name collate "C"), '*')
    where not n.is_master
      and not exists (select from pgkeeper.node_plan p where p.name = n.name and (p.maintenance or p.priority = 0))
      and (n.is_nextmaster or not pgkeeper.worker_beside((select c.master from pgkeeper.cluster_state c)))
    order by w.place nulls last, n.seqno
    limit 1;
  update pgkeeper.node_info n set is_nextmaster = false
    where n.is_nextmaster and n.seqno is distinct from next;
  update pgkeeper.node_info n
    set is_nextmaster = coalesce(want.nextmaster, false), is_sync = want.sync
    from (select m.seqno, m.seqno = next as nextmaster,
                 not m.is_master and exists (select from pgkeeper.wished_names(wish) w
                                             where lower(w.name collate "C") in (lower(m.name collate "C"), '*')) as sync
          from pgkeeper.node_info m) as want
    where want.seqno = n.seqno
      and (n.is_nextmaster, n.is_sync) is distinct from (coalesce(want.nextmaster, false), want.sync);
end
$$;

comment on function pgkeeper.refresh_flags() is
  'Sets is_sync from the configured synchronous_standby_names, and is_nextmaster while no worker does.';
-- Refuses manual changes of node_info, witness_info and replica_info, except to conninfo and upstream. The
-- workers and the functions rely on these tables.
-- A row that bypassed the checks of add_node and del_node, a wrong is_master or a wrong
-- witness identity causes damage much later.
-- This guards against accidents only. A change is allowed:
-- - if pg_keeper.edit_node_info is on, which the functions and the workers set for themselves;
-- - in a worker's session, named 'pgk STATE NAME', because 0.1.0 workers do not know that setting;
-- - if the registry has no master or belongs to another cluster, because it is being restored or emptied.
-- The existing trigger calls this function. Creating a new trigger would lock node_info during an upgrade,
-- and block the workers.

create function pgkeeper.refuse_edit_by_hand(kind text, operation text, before jsonb, after jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  named  text := coalesce(before, after) ->> 'name';
  master text;
  edited text;
begin
  if current_setting('pg_keeper.edit_node_info', true) = 'on' or current_setting('application_name') like 'pgk %' then
    return;
  end if;
  if operation = 'UPDATE' then
    select string_agg(key, ', ') into edited
      from jsonb_each(before) b join jsonb_each(after) a using (key)
      where key not in ('conninfo', 'upstream') and a.value <> b.value;
    if edited is null then
      return;
    end if;
  end if;
  select c.master into master from pgkeeper.cluster_state c
    where coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') = (select s.system_identifier::text from pg_control_system() s);
  if master is null then
    return;
  end if;
  raise exception '%', case operation
      when 'INSERT' then format('%s "%s" cannot be registered by INSERT', kind, named)
      when 'UPDATE' then format('%s of %s "%s" cannot be changed by UPDATE', edited, kind, named)
      when 'DELETE' then format('%s "%s" cannot be removed by DELETE', kind, named)
      else format('the %s cannot be removed by TRUNCATE', case kind when 'witness' then 'witnesses' else kind || 's' end) end
    using errcode = 'object_not_in_prerequisite_state',
          detail = format('The workers rely on pgkeeper.%s_info, so only conninfo may be changed directly. To repair the table '
                          'anyway, run in this session: SET pg_keeper.edit_node_info = on.', kind),
          hint = case
            when operation = 'INSERT' and kind = 'node' then format('SELECT pgkeeper.add_node(%L, ''...''); it checks the server first.', named)
            when operation = 'INSERT' and kind = 'replica' then format('SELECT pgkeeper.add_replica(%L, ''...''); it checks the server first.', named)
            when operation = 'INSERT' then format('SELECT pgkeeper.add_witness(%L, ''...''); it checks the server first.', named)
            when kind = 'replica' and operation = 'TRUNCATE' then 'SELECT pgkeeper.del_replica(...);'
            when kind = 'replica' and operation = 'DELETE' then format('SELECT pgkeeper.del_replica(%L);', named)
            when kind = 'replica' then
              format('Remove it and register it again: SELECT pgkeeper.del_replica(%L); SELECT pgkeeper.add_replica(...).', named)
            when kind = 'witness' and operation = 'TRUNCATE' then 'SELECT pgkeeper.del_witness(...);'
            when kind = 'witness' and operation = 'DELETE' then format('SELECT pgkeeper.del_witness(%L);', named)
            when kind = 'witness' then
              format('Add the server under another name with SELECT pgkeeper.add_witness(...), then remove this entry: SELECT pgkeeper.del_witness(%L).', named)
            when operation = 'TRUNCATE' or operation = 'DELETE' and named = master then
              'To remove the registry: DROP EXTENSION pg_keeper, or pgkeeper migrate --down. To remove a standby: SELECT pgkeeper.del_node(...). '
              'To remove the master, switch over first: SELECT pgkeeper.switchover().'
            when operation = 'DELETE' then format('SELECT pgkeeper.del_node(%L);', named)
            when edited ~ '\m(name|seqno)\M' then
              format('Remove it and register it again: SELECT pgkeeper.del_node(%L); SELECT pgkeeper.add_node(...).', named)
            when edited ~ '\mis_master\M' then 'To change the master: SELECT pgkeeper.switchover(...).'
            else format('The workers derive it from synchronous_standby_names and from the priorities: SELECT pgkeeper.set_priority(%L, ...).', named) end;
end
$$;

comment on function pgkeeper.refuse_edit_by_hand(text, text, jsonb, jsonb) is
  'Refuses manual changes of node_info, witness_info and replica_info, except to conninfo and upstream.';
-- Refuses a name that is not a valid application_name, is reserved, or is already registered.

create function pgkeeper.check_node_name(node_name text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if node_name is null or btrim(node_name) = '' then
    raise exception 'node_name must not be %', case when node_name is null then 'NULL' else 'empty' end
      using errcode = case when node_name is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give the application_name that the node has in its primary_conninfo, such as ''n2''.';
  elsif octet_length(node_name) > 63 then
    raise exception 'node_name is % bytes long, at most 63 are possible', octet_length(node_name)
      using errcode = 'name_too_long', hint = 'PostgreSQL truncates application_name to 63 bytes.';
  elsif node_name !~ '^[ -~]+$' then
    raise exception 'node_name may contain printable ASCII characters only'
      using errcode = 'invalid_parameter_value', hint = 'PostgreSQL replaces other characters in application_name, so the standby could not be recognised.';
  elsif node_name = '*' or lower(node_name collate "C") = 'pgkeeper_hold' then
    raise exception 'node_name "%" is reserved', node_name
      using errcode = 'reserved_name', hint = 'It has a special meaning in synchronous_standby_names.';
  end if;
  select w.name into other from pgkeeper.witness_info w where lower(w.name collate "C") = lower(node_name collate "C");
  if found then
    raise exception 'witness "%" is registered already', other
      using errcode = 'duplicate_object', hint = 'Names must be unique among nodes and witnesses. Choose another name, or remove the witness with pgkeeper.del_witness.';
  end if;
  select r.name into other from pgkeeper.replica_info r where lower(r.name collate "C") = lower(node_name collate "C");
  if found then
    raise exception 'replica "%" is registered already', other
      using errcode = 'duplicate_object',
            hint = format('Choose another name. To turn the replica into a node: SELECT pgkeeper.make_node(%L);', other);
  end if;
  select n.name into other from pgkeeper.node_info n where lower(n.name collate "C") = lower(node_name collate "C");
  if other = node_name then
    raise exception 'node "%" is registered already', other
      using errcode = 'duplicate_object', hint = format('To change its conninfo: UPDATE pgkeeper.node_info SET conninfo = ''...'' WHERE name = %L;', other);
  elsif other is not null then
    raise exception 'node "%" differs only in case from the registered node "%"', node_name, other
      using errcode = 'duplicate_object', hint = 'synchronous_standby_names compares names ignoring case; choose another name.';
  end if;
end
$$;

comment on function pgkeeper.check_node_name(text) is 'Refuses a name that cannot be registered.';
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
-- Collects what add_node and add_witness must know about a server. It connects through dblink, as a worker
-- will later. "same_server" proves that it is this session's server, and not a copy with the same system
-- identifier: the remote session sees an advisory lock with a random key that this backend holds.

create function pgkeeper.server_facts(conninfo text) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  token    bigint := ('x' || left(replace(gen_random_uuid()::text, '-', ''), 16))::bit(64)::bigint;
  own_wait integer := substring(conninfo from 'connect_timeout\s*=\s*''?(\d{1,4})')::integer;
  answer   jsonb;
  denied   text;
begin
  perform pg_advisory_xact_lock(token);
  answer := pgkeeper.ask(conninfo, format($query$
    select pg_catalog.json_build_object(
      'identifier', (select c.system_identifier::text from pg_catalog.pg_control_system() c),
      'in_recovery', pg_catalog.pg_is_in_recovery(),
      'database', pg_catalog.current_database(),
      'started', extract(epoch from pg_catalog.pg_postmaster_start_time())::text,
      'port', pg_catalog.current_setting('port'),
      'delay', pg_catalog.current_setting('recovery_min_apply_delay', true),
      'version', pg_catalog.current_setting('server_version_num')::integer,
      'timeline', case when not pg_catalog.pg_is_in_recovery()
        then ('x' || pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 8))::bit(32)::integer end,
      'address', coalesce(pg_catalog.host(pg_catalog.inet_server_addr()) || ':' || pg_catalog.inet_server_port(), ''),
      'sees_birth', exists (select from pg_catalog.pg_stat_activity a
                            where a.backend_type = 'checkpointer' and a.backend_start is not null),
      'may_keep', case when pg_catalog.to_regclass('pgkeeper_witness.kept') is null
        then pg_catalog.has_database_privilege(pg_catalog.current_database(), 'create')
        else pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'select')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'insert')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'update')
          and pg_catalog.has_table_privilege('pgkeeper_witness.kept', 'delete') end,
      'by_gss', (select g.gss_authenticated from pg_catalog.pg_stat_gssapi g where g.pid = pg_catalog.pg_backend_pid()),
      'same_server', exists (select from pg_catalog.pg_locks l
                             where l.locktype = 'advisory' and l.granted and l.pid = %s and l.objsubid = 1
                               and ((l.classid::bigint << 32) | l.objid::bigint) = %s),
      'receiver', (select pg_catalog.json_build_object('status', r.status, 'conninfo', r.conninfo)
                   from pg_catalog.pg_stat_wal_receiver r
                   where r.status is null or (r.status <> 'connecting' and r.conninfo is not null)))::text
    $query$, pg_backend_pid(), token),
    case when own_wait between 1 and 60 then own_wait * 1000 else 5000 end);
  denied := substring(answer ->> 'failure' from '^permission denied for database "(.*)"$');
  if denied is not null then
    raise exception 'the server refuses the connection: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = format('As a superuser on the master, or on the witness: GRANT CONNECT ON DATABASE %I TO %s;', denied, coalesce(
              (select quote_ident(k.value) from pgkeeper.conninfo_keywords(conninfo) with ordinality as k(keyword, value, place)
               where k.keyword = 'user' order by k.place desc limit 1), 'ROLE'));
  elsif answer ->> 'failure' like '%SQLSTATE 42501' then
    raise exception 'the user of the conninfo lacks a privilege on that server'
      using errcode = 'connection_failure',
            hint = 'Run deploy/grants.sql for that user on the master, or with -v witness=1 on the witness.';
  elsif answer ? 'refused' then
    raise exception 'the server refuses the connection: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check user, password and dbname in the conninfo, and pg_hba.conf there; it must accept connections from every node.';
  elsif answer ? 'failure' then
    raise exception 'the server does not answer: %', answer ->> 'failure'
      using errcode = 'connection_failure',
            hint = 'Check the conninfo with psql from the host of this server; it must be reachable from every node.';
  elsif (answer ->> 'answer')::jsonb -> 'by_gss' = 'true' then
    raise exception 'the server authenticates this conninfo by GSS, which the workers do not support'
      using errcode = 'feature_not_supported', hint = 'In pg_hba.conf there, use scram-sha-256 or cert for this user.';
  end if;
  return (answer ->> 'answer')::jsonb;
end
$$;

comment on function pgkeeper.server_facts(text) is
  'The facts about a server that add_node and add_witness check.';
-- The first node must be the master, which is the server on which add_node runs.

create function pgkeeper.check_first_node(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if (facts ->> 'same_server')::boolean then
    return;
  end if;
  raise exception 'register the master first: the first node must be this server, but the conninfo leads to another one'
    using errcode = 'object_not_in_prerequisite_state',
          detail = case
            when (facts ->> 'in_recovery')::boolean then 'That server is a standby.'
            when facts ->> 'identifier' is distinct from (select c.system_identifier::text from pg_control_system() c)
              then 'That server belongs to another cluster (its system identifier differs).'
            else 'That server has the same system identifier, but is not this server.' end,
          hint = 'Give a conninfo that leads to the server you are connected to. Register its standbys afterwards.';
end
$$;

comment on function pgkeeper.check_first_node(jsonb) is 'Refuses a first node that is not the server this runs on.';
-- Waits up to 7 s for a standby to stream from this server under the given name. A standby that has just
-- started or lost its stream reconnects after wal_retrieve_retry_interval (5 s by default).

create function pgkeeper.check_streaming(node_name text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + interval '7 s';
  streams  bigint;
  present  text;
begin
  loop
    perform pg_stat_clear_snapshot(); -- otherwise every poll in this transaction sees the same data
    select count(*) filter (where r.state = 'streaming'),
           string_agg(distinct coalesce(r.state, 'state hidden from this role'), ', ')
      into streams, present
      from pg_stat_replication r where r.application_name = node_name;
    exit when streams > 0 or clock_timestamp() >= deadline;
    perform pg_sleep(0.05);
  end loop;
  if streams = 1 then
    return;
  elsif streams > 1 then
    raise exception '% servers stream from this server as "%"', streams, node_name
      using errcode = 'object_not_in_prerequisite_state', hint = 'Give each standby a unique application_name in primary_conninfo.';
  elsif not pg_has_role('pg_read_all_stats', 'usage') then
    raise exception 'this role may not see which standbys stream from this server'
      using errcode = 'insufficient_privilege', hint = 'Grant it pg_monitor.';
  elsif present is not null then
    raise exception 'node "%" is connected to this server but does not stream yet (%)', node_name, present
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait until pg_stat_replication shows state = streaming, then try again.';
  end if;
  raise exception 'no standby streams from this server as "%"', node_name
    using errcode = 'object_not_in_prerequisite_state',
          hint = format('On the standby: ALTER SYSTEM SET primary_conninfo = ''... application_name=%s''; SELECT pg_reload_conf(); it must stream from this server directly.', node_name);
end
$$;

comment on function pgkeeper.check_streaming(text) is 'Refuses a name under which no standby streams from this server.';
-- Refuses a third voter while the master lacks the vote of its only standby. A two-node cluster keeps running
-- when one node is lost. With three voters the master needs two votes, so its worker would have to fence it.
-- A server that has just started cannot vote yet, and this function waits for it.

create function pgkeeper.refuse_beside_lost_node() returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set exit_on_error = off
as $$
declare
  deadline timestamptz;
  other    text;
  there    text;
  answer   jsonb;
  held     integer := 0;
begin
  if (select count(*) <> 2 from pgkeeper.node_info) or exists (select from pgkeeper.witness_info) then
    return;
  end if;
  select n.name, n.conninfo into other, there from pgkeeper.node_info n where not n.is_master;
  begin
    perform pgkeeper.check_streaming(other);
  exception
    when insufficient_privilege then
      return; -- a role that cannot see pg_stat_replication is not refused
    when object_not_in_prerequisite_state then
      raise exception 'node "%" does not stream, and with a third voter the master would need its vote', other
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('Start it and try again. If it is lost, remove it first: SELECT pgkeeper.del_node(%L);', other);
  end;
  deadline := clock_timestamp() + interval '15 s'; -- longer than the default lease_ttl of 10 s
  -- Without a worker on this server, there is no voting and no fencing. A vote that was taken too early is
  -- released within milliseconds, so require it in three polls in a row.
  while pgkeeper.vote_holder() = pgkeeper.own_name() loop
    answer := pgkeeper.ask(there, 'select pgkeeper.vote_holder()', 5000);
    held := case when answer ->> 'answer' = pgkeeper.own_name() then held + 1 else 0 end;
    exit when held = 3;
    if clock_timestamp() >= deadline then
      raise exception 'this master does not hold the vote of node "%", and would need it with a third voter', other
        using errcode = 'object_not_in_prerequisite_state',
              detail = coalesce('It does not answer: ' || (answer ->> 'failure'), 'Its server streams, but does not vote for this master.'),
              hint = 'Run pgkeeper check, and try again when status shows two votes.';
    end if;
    perform pg_sleep(0.1);
  end loop;
end
$$;

comment on function pgkeeper.refuse_beside_lost_node() is
  'Refuses a third voter while the only standby is down or does not vote for the master.';
-- Refuses a further node or replica for reasons that need no connection to it.

create function pgkeeper.check_joining(node_name text, conninfo text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  -- A drill has its identifier in the last promotion.
  if (select coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') from pgkeeper.cluster_state c)
     is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the registry in this database belongs to another cluster; it came from a restored dump or a copy'
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Empty it with DELETE FROM pgkeeper.node_info; then register the nodes of this cluster, the master first.';
  end if;
  -- Refuse a second server under a voter's name. Its commits and its vote would count as that voter's.
  if exists (select from pgkeeper.cluster_state c, jsonb_array_elements(c.voters) v
             where v ->> 'name' = node_name and v ->> 'conninfo' <> check_joining.conninfo) then
    raise exception 'node "%" was removed, and its old server is still a voter', node_name
      using errcode = 'object_in_use',
            hint = 'Try again in a moment. If the error persists, the running nodes are not a majority: start another node, or register this one under another name.';
  end if;
end
$$;

comment on function pgkeeper.check_joining(text, text) is 'Refuses the registry of another cluster, and a name that another server still votes under.';
-- Returns server_facts, after waiting up to 7 s for the standby to receive WAL. A standby that has just started
-- or lost its stream reconnects after wal_retrieve_retry_interval (5 s by default).

create function pgkeeper.standby_facts(conninfo text) returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  deadline timestamptz := clock_timestamp() + interval '7 s';
  facts    jsonb := pgkeeper.server_facts(conninfo);
  notified boolean := false;
begin
  while (facts ->> 'in_recovery')::boolean and facts -> 'receiver' = 'null' and clock_timestamp() < deadline loop
    if not notified then
      raise notice 'the server receives no WAL yet; waiting up to 7 s for it';
      notified := true;
    end if;
    perform pg_sleep(0.2);
    facts := pgkeeper.server_facts(conninfo);
  end loop;
  return facts;
end
$$;

comment on function pgkeeper.standby_facts(text) is 'The facts about a standby, once it receives WAL.';
-- The conninfo of a node or replica must lead to the database of the registry.

create function pgkeeper.check_database(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if facts ->> 'database' <> current_database() then
    raise exception 'the conninfo leads to another database than that of the registry, which is "%"', current_database()
      using errcode = 'invalid_parameter_value', hint = format('Add dbname=%s to the conninfo.', current_database());
  end if;
end
$$;

comment on function pgkeeper.check_database(jsonb) is 'Refuses a conninfo that leads to another database.';
-- A further node or a replica must be a standby of this cluster that receives WAL under its name.

create function pgkeeper.check_standby_server(node_name text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  ours   text;
  -- Server addresses that only this host can use; '' is a socket. 127.0.1.1 is not among them: Debian gives
  -- it to the host's own name, which works from other hosts too.
  here   constant text := '^$|^127\.0\.0\.|^::1:';
begin
  if (facts ->> 'same_server')::boolean then
    raise exception 'the conninfo leads to this server, which is the master "%"', (select n.name from pgkeeper.node_info n where n.is_master)
      using errcode = 'duplicate_object', hint = 'Give the conninfo of the standby.';
  elsif facts ->> 'identifier' is distinct from (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the server belongs to another cluster: its system identifier is %, here it is %',
        facts ->> 'identifier', (select c.system_identifier from pg_control_system() c)
      using errcode = 'object_not_in_prerequisite_state', hint = 'Only physical standbys of this server can be nodes; make one with pg_basebackup.';
  elsif not (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is not a standby: it has left recovery and takes writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make it a standby of this server (pg_rewind or pg_basebackup), then try again.';
  elsif facts -> 'receiver' = 'null' then
    raise exception 'the server is a standby but receives no WAL'
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set primary_conninfo there, with application_name=%s, and see its log.', node_name);
  elsif facts #>> '{receiver,conninfo}' is null then
    raise exception 'the user of the conninfo may not see the application_name of the standby'
      using errcode = 'insufficient_privilege', hint = 'Grant that user pg_monitor (see deploy/grants.sql).';
  elsif pgkeeper.receiver_name(facts #>> '{receiver,conninfo}') is distinct from node_name then
    raise exception 'the server streams as "%", not as "%"', pgkeeper.receiver_name(facts #>> '{receiver,conninfo}'), node_name
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Set application_name=%s in its primary_conninfo and reload it, or register it under its current application_name.', node_name);
  end if;
  if facts ->> 'address' !~ here then
    select n.conninfo into ours from pgkeeper.node_info n where n.is_master;
    if pgkeeper.server_facts(ours) ->> 'address' ~ here then
      raise exception 'this master is registered with a conninfo that works on this host only, and the standby is on another host'
        using errcode = 'object_not_in_prerequisite_state',
              hint = format('First give the master a conninfo that every host can use: UPDATE pgkeeper.node_info SET conninfo = ''host=ADDRESS ...'' WHERE name = %L;',
                            (select n.name from pgkeeper.node_info n where n.is_master));
    end if;
  end if;
end
$$;

comment on function pgkeeper.check_standby_server(text, jsonb) is 'Refuses a server that is not a streaming standby of this cluster.';
-- Refuses a standby that is registered under another name. A server streams under one name only. It can
-- therefore only be the duplicate of a node or replica that does not stream from this server now.

create function pgkeeper.refuse_second_name(node_name text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  other  record;
  theirs jsonb;
begin
  for other in
    select s.name, s.conninfo, s.kind
    from (select n.name, n.conninfo, 'node' as kind from pgkeeper.node_info n where not n.is_master
          union all select r.name, r.conninfo, 'replica' from pgkeeper.replica_info r) s
    where s.name <> node_name
      and not exists (select from pg_stat_replication r where r.application_name = s.name and r.state = 'streaming')
  loop
    theirs := pgkeeper.ask(other.conninfo, 'select pg_catalog.json_build_object(''started'','
      ' extract(epoch from pg_catalog.pg_postmaster_start_time())::text, ''port'', pg_catalog.current_setting(''port''))::text', 2000);
    if (theirs ->> 'answer')::jsonb -> 'started' = facts -> 'started' and (theirs ->> 'answer')::jsonb -> 'port' = facts -> 'port' then
      raise exception 'the server is registered already, as "%"', other.name
        using errcode = 'duplicate_object',
              hint = case other.kind when 'node' then format('Remove it under that name first: SELECT pgkeeper.del_node(%L);', other.name)
                                     else format('Remove it under that name first: SELECT pgkeeper.del_replica(%L);', other.name) end;
    end if;
  end loop;
end
$$;

comment on function pgkeeper.refuse_second_name(text, jsonb) is 'Refuses a standby that is registered under another name.';
-- Every node after the first must be a standby of this cluster, must stream from this server under its name,
-- and must not be registered under another name.

create function pgkeeper.check_standby_node(node_name text, conninfo text, facts jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  perform pgkeeper.check_standby_server(node_name, facts);
  perform pgkeeper.check_streaming(node_name);
  perform pgkeeper.refuse_second_name(node_name, facts);
end
$$;

comment on function pgkeeper.check_standby_node(text, text, jsonb) is
  'Refuses a node that is not a streaming standby of this server.';
-- A registered node looks protected in node_info, but only its worker protects it. The worker is found by the
-- session in which it publishes its settings on the local server (src/postgres/voting/worker-settings.ts). It has
-- that session before the node is registered. The condition on the role is that of worker_beside.
-- pgkeeper run starts the worker once the node is registered, so its servers get no warning.

create function pgkeeper.warn_without_worker(node_name text, conninfo text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if pgkeeper.ask(conninfo, $query$
    select (exists (select from pg_catalog.pg_stat_activity a
                   where a.application_name like 'pgkeeper T=%'
                     and (pg_catalog.pg_get_userbyid(a.usesysid) = current_user
                          or pg_catalog.pg_has_role(a.usesysid, 'pg_monitor', 'member')
                             and (pg_catalog.pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                                  or pg_catalog.has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute'))))
         or exists (select from pg_catalog.pg_settings s where s.sourcefile like '%/pgkeeper.run.conf'))::text
    $query$, 2000) ->> 'answer' = 'false' then
    raise warning 'no worker runs beside node "%", so automatic failover does not cover it yet', node_name
      using hint = 'On the host of that node, run "systemctl enable --now pgkeeper" or "pgkeeper worker -D DATA_DIRECTORY". '
                   'Then run "pgkeeper status".';
  end if;
end
$$;

comment on function pgkeeper.warn_without_worker(text, text) is 'Raises a warning if no worker is connected to that server.';
-- Refuses a change after which zone_mode = strict would make commits wait. The change gives a node a zone, or
-- takes that node away. The node need not be registered yet. While commits wait already, any change is allowed.

create function pgkeeper.refuse_one_zone(node text, zone text, stays boolean) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  way_out   constant text := 'run: pgkeeper set pg_keeper.zone_mode=auto';
  state     record;
  before    record;
  after     record;
  own_list  boolean := pgkeeper.sync_wish() not like '%(*)';
  -- `*` and its name make a new node a member.
  is_listed boolean := pgkeeper.sync_wish() like '%*%' or strpos(pgkeeper.sync_wish(), node) > 0;
begin
  if lower(current_setting('pg_keeper.zone_mode', true)) is distinct from 'strict' then
    return;
  end if;
  select c.master, c.sync_wished, c.sync_needed, c.sync_members into state from pgkeeper.cluster_state c;
  select count(z.zone) > 0 as has_zones,
         count(*) filter (where z.zone <> home.zone and n.name = any (state.sync_members)
                            and n.name in (select r.application_name from pg_stat_replication r)) > 0 as is_served
    into before
    from pgkeeper.node_info n
    left join pgkeeper.zones z on z.name = n.name
    left join pgkeeper.zones home on home.name = state.master;
  if before.has_zones and state.sync_wished > 0 and not before.is_served then
    return;
  end if;
  if has_table_privilege('pg_file_settings', 'select') and has_function_privilege('pg_show_all_file_settings()', 'execute') then
    own_list := own_list or exists (select from pg_file_settings f
      where lower(f.name collate "C") = 'synchronous_standby_names' and f.sourcefile not like '%postgresql.auto.conf');
  end if;
  with nodes as (
    select n.name, z.zone, n.name = any (state.sync_members) and state.sync_needed > 0 as is_member,
           n.name in (select r.application_name from pg_stat_replication r) as streams
      from pgkeeper.node_info n left join pgkeeper.zones z on z.name = n.name where n.name <> node
    union all
    select node, refuse_one_zone.zone, is_listed,
           node in (select r.application_name from pg_stat_replication r) or node not in (select n.name from pgkeeper.node_info n)
      where stays)
  select count(*) as nodes, count(n.zone) > 0 as has_zones,
         count(*) filter (where n.zone <> home.zone and n.streams) as away,
         count(*) filter (where n.zone <> home.zone and n.streams and n.is_member) as members_away,
         count(*) filter (where n.is_member and (n.zone <> home.zone) is not true) as members_at_home
    into after
    from nodes n left join nodes home on home.name = state.master;
  if not after.has_zones
     or state.sync_wished = 0 and (after.nodes < 2 or coalesce(lower(current_setting('pg_keeper.auto_sync', true)), '') !~ '^ *(on|t|y|1)') then
    return;
  elsif stays and zone is null then
    raise exception 'zone_mode is strict, so node "%" needs a zone: as master, it would make every commit wait', node
      using errcode = 'object_not_in_prerequisite_state',
            hint = case when node in (select n.name from pgkeeper.node_info n union all select r.name from pgkeeper.replica_info r)
                        then 'Give it one with pgkeeper zone; or '
                        else 'Give it one with --zone, or with set_zone in the same statement; or ' end || way_out;
  elsif not before.has_zones and after.away = 0 then
    raise exception 'zone_mode is strict, and every commit would wait as soon as one node has a zone'
      using errcode = 'object_not_in_prerequisite_state', hint = 'First ' || way_out || '; give each node its zone; then set strict again.';
  -- auto_sync follows the zones. An operator's own list keeps its members and its count.
  elsif after.away = 0
        or own_list and state.sync_wished > 0
           and (after.members_away = 0 or after.members_at_home >= state.sync_wished) then
    raise exception 'zone_mode is strict, and every commit would wait: no standby outside the zone of "%" would have to confirm it', state.master
      using errcode = 'object_not_in_prerequisite_state', hint = 'Add a node in another zone first, or ' || way_out;
  end if;
end
$$;

comment on function pgkeeper.refuse_one_zone(text, text, boolean) is
  'Raises an error if zone_mode = strict would make commits wait after this change. Internal.';
-- Registers a node. The first node is the master. Each later node is a standby that streams from it.
-- All checks run before the first change, so a refused node leaves nothing behind. The conninfo appears in no
-- message, and a failing statement is not logged.
-- Lock order: (1) node_info, in a mode that blocks other add_node and del_node calls but not a worker's
-- update, held during the network checks; (2) the row of cluster_state; (3) rows of node_info. A worker takes
-- the last two in the same order.

create function pgkeeper.add_node(node_name text, conninfo text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts     jsonb;
  first     boolean;
  own       text := nullif(current_setting('pg_keeper.node_name', true), '');
  identity  text;
  promotion uuid := gen_random_uuid();
  logged    text := pgkeeper.hide_statement();
  done      text;
begin
  done := pgkeeper.begin_change('add_node', conninfo);
  if done is not null then
    -- dblink does not pass on the warning of the second session.
    perform pgkeeper.warn_without_worker(node_name, conninfo);
    return done::boolean;
  end if;
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches this one, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_node_name(node_name);
  perform pgkeeper.check_conninfo(node_name, conninfo);
  first := not exists (select from pgkeeper.node_info);
  select c.system_identifier into identity from pgkeeper.cluster_state c;

  if first and own <> node_name then
    raise exception 'register the master first: no node is registered yet, and this server is "%" (pg_keeper.node_name), not "%"', own, node_name
      using errcode = 'invalid_parameter_value',
            hint = format('Register this server as "%s" with SELECT pgkeeper.add_node(...), then each standby.', own);
  end if;

  if first then
    facts := pgkeeper.server_facts(conninfo);
    perform pgkeeper.check_first_node(facts);
  else
    -- A call of set_zone in the same statement checks this with the node's zone.
    if current_query() collate "C" !~* 'set_zone' then
      perform pgkeeper.refuse_one_zone(node_name, (select z.zone from pgkeeper.zones z where z.name = node_name), true);
    end if;
    perform pgkeeper.check_joining(node_name, conninfo);
    facts := pgkeeper.standby_facts(conninfo);
    perform pgkeeper.check_standby_node(node_name, conninfo, facts);
    perform pgkeeper.refuse_beside_lost_node();
  end if;
  perform pgkeeper.check_database(facts);
  perform pgkeeper.warn_without_worker(node_name, conninfo);

  perform from pgkeeper.cluster_state c for update;
  if first then
    -- Delete what an earlier cluster left behind. Its witnesses would become voters of this cluster.
    delete from pgkeeper.witness_info;
    delete from pgkeeper.node_plan;
    -- pg_upgrade and a restored dump also bring the open request, the pause and the synchronous set of that cluster.
    if identity <> facts ->> 'identifier' then
      update pgkeeper.requests r set state = 'refused', reason = 'it was made in another cluster', changed_at = clock_timestamp()
        where r.state in ('asked', 'running', 'handing-over');
      update pgkeeper.cluster_plan c set pause = 'off' where c.pause <> 'off';
      update pgkeeper.cluster_state c set sync_wish = '', sync_members = '{}', sync_needed = 0, sync_wished = 0;
    end if;
  end if;
  insert into pgkeeper.node_info (name, conninfo, is_master) values (node_name, add_node.conninfo, first);
  perform pgkeeper.refresh_flags();
  if first then
    update pgkeeper.cluster_state c
      set epoch = c.epoch + 1, promotion_id = promotion, system_identifier = facts ->> 'identifier',
          promotions = jsonb_build_array(jsonb_build_object(
            'timeline', ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int, 'id', promotion)),
          master = node_name, voters = pgkeeper.registry_json();
  end if;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, node_name, 'node-added',
           format('%s was registered as %s', node_name, case when first then 'master' else 'standby' end),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_node(text, text) is
  'Registers a node. The first node must be this server, the master. Each later node must be a standby that streams from it under that name.';
-- A witness must be outside this cluster, accept writes and support idle_session_timeout. Its role must be
-- able to see when the server last started or recovered from a crash, and to create the witness's table.

create function pgkeeper.check_witness(facts jsonb) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if facts ->> 'identifier' = (select c.system_identifier::text from pg_control_system() c) then
    raise exception 'the conninfo leads to a member of this cluster, which is already a voter'
      using errcode = 'duplicate_object', hint = 'Use a server outside this cluster. To register a standby of this cluster, use pgkeeper.add_node.';
  elsif (facts ->> 'in_recovery')::boolean then
    raise exception 'the server is a standby, and a witness must accept writes to store the cluster state'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Use a server that is not a standby.';
  elsif (facts ->> 'version')::integer < 140000 then
    raise exception 'the server is older than PostgreSQL 14 and lacks idle_session_timeout, which a witness needs'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Use a server with PostgreSQL 14 or newer.';
  elsif not (facts ->> 'sees_birth')::boolean then
    raise exception 'the user of the conninfo may not see when the server was started'
      using errcode = 'insufficient_privilege', hint = 'On the witness: GRANT pg_monitor TO that user.';
  elsif not (facts ->> 'may_keep')::boolean then
    raise exception 'the user of the conninfo may not store the cluster state in database "%" of the witness', facts ->> 'database'
      using errcode = 'insufficient_privilege',
            hint = 'On the witness: GRANT CREATE ON DATABASE ... TO that user, so that it can create the schema pgkeeper_witness. '
                   'If that schema already exists, connect as the user that owns it.';
  end if;
  select w.name into other from pgkeeper.witness_info w
    where w.system_identifier = facts ->> 'identifier' and w.timeline = (facts ->> 'timeline')::integer and w.address = facts ->> 'address';
  if found then
    raise exception 'the server is registered already, as witness "%"', other
      using errcode = 'duplicate_object', hint = format('One server has one vote. To add it under another name, remove it first: SELECT pgkeeper.del_witness(%L);', other);
  end if;
end
$$;

comment on function pgkeeper.check_witness(jsonb) is 'Refuses a server that cannot be a witness of this cluster.';
-- Registers a witness: any PostgreSQL server outside this cluster. Nothing has to be installed there, because
-- the workers create their own table. All checks run before the first change. The lock order is that of
-- add_node.

create function pgkeeper.add_witness(name text, conninfo text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts  jsonb;
  logged text := pgkeeper.hide_statement();
  done   text;
begin
  done := pgkeeper.begin_change('add_witness', null);
  if done is not null then
    return done::boolean;
  end if;
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches the witness, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_node_name(name);
  perform pgkeeper.check_conninfo(name, conninfo);
  if (select count(*) < 2 from pgkeeper.node_info) then
    raise exception 'a witness needs two registered nodes, and there %',
        (select case count(*) when 0 then 'is none' else 'is one' end from pgkeeper.node_info)
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Register the standby first: SELECT pgkeeper.add_node(...). With one node and a witness, the loss of the witness would stop the node.';
  end if;
  perform pgkeeper.refuse_beside_lost_node();
  facts := pgkeeper.server_facts(conninfo);
  perform pgkeeper.check_witness(facts);

  perform from pgkeeper.cluster_state c for update;
  insert into pgkeeper.witness_info (name, conninfo, database, system_identifier, timeline, address)
    values (add_witness.name, add_witness.conninfo, facts ->> 'database', facts ->> 'identifier', (facts ->> 'timeline')::integer,
            facts ->> 'address');
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, add_witness.name, 'witness-added', format('%s was registered as witness', add_witness.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_witness(text, text) is
  'Registers a witness: any PostgreSQL server outside this cluster. It votes and stores a copy of the cluster state.';
-- Removes a witness. Returns true if it was removed, and false if it is unknown. The state that it stored is
-- never read again. It stays on that server until another witness of this cluster is registered there.

create function pgkeeper.del_witness(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('del_witness', null);
  if done is not null then
    return done::boolean;
  end if;
  if name is null then
    raise exception 'the witness to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.witness_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.witness_info w where w.name = del_witness.name) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  delete from pgkeeper.witness_info w where w.name = del_witness.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, del_witness.name, 'witness-removed', format('%s is no longer a witness', del_witness.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.del_witness(text) is 'Removes a witness: true if removed, false if unknown.';
-- Refuses to take away the only synchronous standby in strict mode, or the only one in another zone,
-- because every commit would then wait. A standby that does not stream may go: commits are waiting already.

create function pgkeeper.refuse_last_standby(node_name text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
  if lower(current_setting('pg_keeper.sync_mode', true)) = 'strict'
     and exists (select from pgkeeper.cluster_state c where c.sync_needed > 0 and c.sync_members = array[node_name])
     and exists (select from pg_stat_replication r where r.application_name = node_name) then
    raise exception 'node "%" is the last synchronous standby: without it, every commit would wait', node_name
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Add another synchronous standby first, or run: pgkeeper set pg_keeper.sync_mode=auto';
  end if;
  perform pgkeeper.refuse_one_zone(node_name, null, false);
end
$$;

comment on function pgkeeper.refuse_last_standby(text) is
  'Raises an error if commits would wait for ever without this node. Internal.';
-- Implements both forms of del_node. The node's server keeps running, and its worker stops managing it. The
-- lock order is that of add_node.

create function pgkeeper.remove_node(wanted_name text, wanted_seqno integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  node record;
  done text;
begin
  done := pgkeeper.begin_change('del_node', null);
  if done is not null then
    return done::boolean;
  end if;
  if wanted_name is null and wanted_seqno is null then
    raise exception 'the node to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name or its seqno, as in pgkeeper.node_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  -- Check this before locking a row. After a row lock the commit waits for standbys, which may be down for
  -- long.
  if not exists (select from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno) then
    if exists (select from pgkeeper.node_info n where n.seqno::text = wanted_name) then
      raise notice 'no node has the name "%"', wanted_name
        using hint = format('To remove the node with that seqno, leave out the quotes: SELECT pgkeeper.del_node(%s);', wanted_name);
    end if;
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  select n.seqno, n.name, n.is_master into node
    from pgkeeper.node_info n where n.name = wanted_name or n.seqno = wanted_seqno
    for update;
  if not found then
    return false;
  -- Check cluster_state too, because a forced manual edit may have left is_master wrong.
  elsif node.is_master or node.name = (select c.master from pgkeeper.cluster_state c) then
    raise exception 'node "%" is the master and cannot be removed', node.name
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'Make another node master first; to remove the whole registry: DROP EXTENSION pg_keeper, or pgkeeper migrate --down.';
  end if;
  perform pgkeeper.refuse_last_standby(node.name);
  delete from pgkeeper.node_info n where n.seqno = node.seqno;
  delete from pgkeeper.node_state s where s.name = node.name;
  delete from pgkeeper.node_plan p where p.name = node.name;
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, node.name, 'node-removed', format('%s was removed from the registry', node.name),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.remove_node(text, integer) is
  'Removes a node from the registry. Internal: use del_node.';
-- Removes a node by its name; the name is compared exactly.

create function pgkeeper.del_node(node_name text) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$ select pgkeeper.remove_node(node_name, null) $$;

comment on function pgkeeper.del_node(text) is 'Removes a node by name: true if removed, false if unknown; the master is refused.';
-- Removes a node by its seqno.

create function pgkeeper.del_node(seqno integer) returns boolean
language sql volatile
set search_path = pg_catalog, pg_temp
as $$ select pgkeeper.remove_node(null, seqno) $$;

comment on function pgkeeper.del_node(integer) is 'Removes a node by seqno: true if removed, false if unknown; the master is refused.';
-- Returns the node name of this server: pg_keeper.node_name if it is set; otherwise the registered master on
-- a writable server, and the application_name on a standby. Use it for display only, because any session can
-- change the setting.

create function pgkeeper.own_name() returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select coalesce(nullif(current_setting('pg_keeper.node_name', true), ''),
                  case when pg_is_in_recovery()
                       then (select pgkeeper.receiver_name(r.conninfo) from pg_stat_wal_receiver r)
                       else (select n.name from pgkeeper.node_info n where n.is_master) end)
$$;

comment on function pgkeeper.own_name() is 'Node name of this server, for display.';
-- Returns this server's WAL position. A master reports its current position and no lag. A standby reports its
-- replay position, and how far that is behind the received WAL. A standby's timeline is the newest among its
-- stream, its minimum recovery point and its last checkpoint.

create function pgkeeper.own_position(out timeline integer, out lsn pg_lsn, out lag_bytes bigint)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if pg_is_in_recovery() then
    timeline := greatest((select r.received_tli from pg_stat_wal_receiver r where r.conninfo is not null),
                         (select c.min_recovery_end_timeline from pg_control_recovery() c),
                         (select c.timeline_id from pg_control_checkpoint() c));
    lsn := pg_last_wal_replay_lsn();
    lag_bytes := pg_wal_lsn_diff(greatest(pg_last_wal_receive_lsn(), lsn), lsn);
  else
    lsn := pg_current_wal_lsn();
    timeline := ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer;
    lag_bytes := 0;
  end if;
end
$$;

comment on function pgkeeper.own_position() is 'Timeline, position and lag of this server.';
-- Requests a failover to this standby while the cluster has no master. A standby cannot write, so the request
-- is an advisory lock that lasts as long as this session. The local worker checks for it every second while
-- there is no master. src/postgres/voting/operator-lock.ts has the same lock class.

create function pgkeeper.failover_here(accept_data_loss boolean default false) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
  if not pg_is_in_recovery() then
    raise exception 'this server is not a standby: it accepts writes'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Run this on the standby that is to take over, and only when there is no master.';
  elsif accept_data_loss is null then
    raise exception 'accept_data_loss must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  -- A role that may not read cluster_plan cannot end a pause either, so it needs no warning.
  if accept_data_loss and has_table_privilege('pgkeeper.cluster_plan', 'select') then
    if (select p.pause <> 'off' from pgkeeper.cluster_plan p) then
      raise warning 'the cluster is paused, so the master was not fenced: if it is only unreachable, it still accepts writes, and they would be lost'
        using hint = 'Make sure that it is down before you end the pause with pgkeeper.resume(). If you have already ended the pause and are not sure, end this session now.';
    end if;
  end if;
  perform pg_advisory_unlock(1885825894, l.objid::integer) from pg_locks l
    where l.pid = pg_backend_pid() and l.locktype = 'advisory' and l.objsubid = 2 and l.classid = 1885825894;
  perform pg_advisory_lock(1885825894, case when accept_data_loss then 2 else 1 end);
  raise notice 'the worker of this server is asked to take over once no master answers; keep this session open until pg_is_in_recovery() is false'
    using detail = 'A master that does not answer may still run, because a broken link looks the same. Make sure that it is down before you accept a loss.',
          hint = 'Nothing happens while a master answers; in that case use pgkeeper.switchover on the master. pgkeeper events and the log of the worker show the progress. To cancel the request, end this session.';
end
$$;

comment on function pgkeeper.failover_here(boolean) is
  'Requests a failover to this standby while there is no master. The request lasts as long as the session.';
-- Returns the holder of this server's vote, the advisory lock whose key is the system identifier. A worker is
-- shown by its node name. Any role can take the lock under any application_name, so a session of another role
-- is shown by its pid and role.

create function pgkeeper.vote_holder() returns text
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select case when pg_get_userbyid(a.usesysid) = current_user or pg_has_role(a.usesysid, 'pg_monitor', 'member')
      and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
           or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute'))
    then coalesce((select n.name from pgkeeper.node_info n
                   where left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
                   order by n.seqno limit 1),
                  a.application_name)
    else format('process %s of role %s', a.pid, a.usename) end
  from pg_locks l join pg_stat_activity a using (pid)
  where l.locktype = 'advisory' and l.granted and l.mode = 'ExclusiveLock' and l.objsubid = 1
    and ((l.classid::bigint << 32) | l.objid::bigint) = (select c.system_identifier from pg_control_system() c)
  limit 1
$$;

comment on function pgkeeper.vote_holder() is 'Name of the node whose worker holds this server''s vote.';
-- Does that node's worker have a session on this server? The session is found by its application_name, which
-- is truncated to 63 bytes. Any role can choose that name, so the role is tested too, as in
-- src/postgres/client/worker-role.ts.

create function pgkeeper.worker_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (select from pg_stat_activity a
                 where a.application_name like 'pgk %'
                   and (pg_get_userbyid(a.usesysid) = current_user or pg_has_role(a.usesysid, 'pg_monitor', 'member')
                        and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                             or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')))
                   and left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || node, 63) = a.application_name)
$$;

comment on function pgkeeper.worker_beside(text) is 'Does the worker of that node have a session on this server?';
-- Refuses a name that is not a registered node. Returns true if the node is the master.

create function pgkeeper.check_planned_node(what text, node text) returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  found_master boolean;
  known        text;
begin
  if node is null or btrim(node) = '' then
    raise exception '%: the node must not be %', what, case when node is null then 'NULL' else 'empty' end
      using errcode = case when node is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give its name, as in pgkeeper.node_info.';
  end if;
  select n.is_master into found_master from pgkeeper.node_info n where n.name = node;
  if found then
    return found_master;
  end if;
  if exists (select from pgkeeper.witness_info w where w.name = node) then
    raise exception '%: "%" is a witness and has no data', what, node
      using errcode = 'invalid_parameter_value', hint = 'Name a node; SELECT name FROM pgkeeper.node_info shows them.';
  elsif exists (select from pgkeeper.replica_info r where r.name = node) then
    raise exception '%: "%" is a replica, not a node', what, node
      using errcode = 'invalid_parameter_value', hint = format('A replica is never promoted. To turn it into a node: SELECT pgkeeper.make_node(%L);', node);
  end if;
  select string_agg(n.name, ', ' order by n.seqno) into known from pgkeeper.node_info n;
  raise exception '%: no node is registered as "%"', what, left(node, 63)
    using errcode = 'invalid_parameter_value',
          hint = case when known is null then 'No node is registered at all; see pgkeeper.add_node.' else format('The nodes are: %s.', known) end;
end
$$;

comment on function pgkeeper.check_planned_node(text, text) is
  'Refuses a name that is not a registered node. Returns true if the node is the master.';
-- Lists the parts of the data files that this server has in its shared buffers, so that a standby can read the
-- same parts. A physical standby has the same paths, also in tablespaces.
--
-- The list comes from the library of pg_buffercache. Its extension is not installed: it would get into dumps
-- and upgrades, and in the way of a user who wants it in another schema. The library's function exists only
-- during this call, and only a superuser may create it. Its columns are those of version 1.1 of the
-- extension, which every later library must serve after pg_upgrade. Callers roll back, so that they wait for
-- no standby.
--
-- A range reaches from the first to the last buffered block of 128. The blocks between are probably in the
-- kernel's cache, and cost little to read. The ranges with the most use for their cost come first. A range
-- costs as much as 16 further blocks.

create function pgkeeper.buffered_ranges() returns table (bytes bigint, ranges text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set work_mem = '32MB'
as $$
declare
  block_size constant bigint := current_setting('block_size');
  segment    constant bigint := pg_size_bytes(current_setting('segment_size')) / block_size;
  buffers    constant bigint := pg_size_bytes(current_setting('shared_buffers')) / block_size;
  -- More than the standby's memory holds would push out what was read first.
  most       constant bigint :=
    greatest(buffers, least(8 * buffers, pg_size_bytes(current_setting('effective_cache_size')) / block_size));
  folder     constant text := format('PG_%s_%s',
    current_setting('server_version_num')::integer / 10000, (pg_control_system()).catalog_version_no);
  role_was   constant text := current_setting('session_replication_role');
begin
  -- No event trigger fires, so nothing refuses, logs or replicates these statements.
  perform set_config('session_replication_role', 'replica', true);
  create function pgkeeper.buffer_pages(out id integer, out file oid, out space oid, out db oid, out fork smallint,
    out block bigint, out is_dirty boolean, out uses smallint, out pins integer) returns setof record
    as '$libdir/pg_buffercache', 'pg_buffercache_pages' language c;
  return query execute $list$
    with found as (
      select (page).space, (page).db, (page).file, (page).fork, min((page).block) as first,
          max((page).block) - min((page).block) + 1 as blocks, sum((page).uses + 1) as uses
        -- In the select list, the function writes no temporary file.
        from (select pgkeeper.buffer_pages() as page offset 0) pages
        -- The init fork is read only after a crash.
        where (page).fork < 3
        group by 1, 2, 3, 4, (page).block / 128),
    best as (
      select *, round(ln(uses::float8 / (blocks + 16))) as worth from found
        order by worth desc, space, db, file, fork, first limit 250000),
    placed as (
      select *, sum(blocks) over earlier as total, sum(blocks + 16) over earlier as cost from best
        window earlier as (order by worth desc, space, db, file, fork, first rows unbounded preceding))
    select (sum(blocks) * $1)::bigint, json_agg(json_build_array(
          case space when 1664 then 'global' when 1663 then 'base/' || db else format('pg_tblspc/%s/%s/%s', space, $4, db) end
            || '/' || file || (array['', '_fsm', '_vm'])[fork + 1] || coalesce('.' || nullif(first / $2, 0), ''),
          first % $2 * $1, blocks * $1) order by cost)::text
      from placed where total <= $3
      group by div(cost, 1024) order by div(cost, 1024)
    $list$ using block_size, segment, most, folder;
  drop function pgkeeper.buffer_pages;
  perform set_config('session_replication_role', role_was, true);
end
$$;

comment on function pgkeeper.buffered_ranges() is
  'The parts of files that are in the shared buffers, in batches of [path, offset, length], the most used first. Internal.';
-- Requests a switchover from the master's worker. This function checks what it can see from SQL, and stores
-- nothing if it refuses. The worker checks the rest, and records the outcome in pgkeeper.requests.
-- The row of cluster_state is locked first, which serialises concurrent requests.
-- A command with a timeout sets pg_keeper.warm_ms for its transaction. The worker warms the target no longer.
-- The worker refuses a target that a running proxy does not reach, unless pg_keeper.force_switchover is on.

create function pgkeeper.switchover(target text default null) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  other  record;
  asked  bigint;
  done   text;
  warm   constant integer := substring(current_setting('pg_keeper.warm_ms', true) from '^[0-9]{1,9}$');
  forced constant boolean := coalesce(nullif(current_setting('pg_keeper.force_switchover', true), '')::boolean, false);
begin
  done := pgkeeper.begin_change('switchover', null);
  if done is not null then
    return done::bigint;
  end if;
  if target is not null and pgkeeper.check_planned_node('switchover', target) then
    raise exception 'switchover: "%" is the master already', target
      using errcode = 'invalid_parameter_value', hint = 'Name a standby, or omit the target to use the best one.';
  end if;
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'switchover: no node is registered'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  elsif (select count(*) < 2 from pgkeeper.node_info) then
    raise exception 'switchover: there is no other node to hand over to'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register a standby: SELECT pgkeeper.add_node(...).';
  end if;
  select r.id, r.kind, r.state into other from pgkeeper.requests r where r.state in ('asked', 'running', 'handing-over');
  if found then
    raise exception 'switchover: another % is under way (request %, %)', other.kind, other.id, other.state
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait until that request has ended; pgkeeper.requests shows what becomes of it.';
  end if;
  if target is null and (select c.pause <> 'off' from pgkeeper.cluster_plan c) then
    raise exception 'switchover: the cluster is paused, so no target is chosen automatically'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Name the target, or SELECT pgkeeper.resume() first.';
  end if;
  if not pgkeeper.worker_beside(state.master) then
    raise exception 'switchover: the worker of the master "%" is not connected', state.master
      using errcode = 'object_not_in_prerequisite_state', hint = 'Start it (pgkeeper worker): it carries out the switchover.';
  end if;
  insert into pgkeeper.requests (kind, target, epoch, options)
    values ('switchover', switchover.target, state.epoch,
            jsonb_strip_nulls(jsonb_build_object('warm_ms', warm, 'check_proxies', nullif(not forced, false))))
    returning id into asked;
  return asked;
end
$$;

comment on function pgkeeper.switchover(text) is
  'Requests a switchover to the named node, or to the best standby. Returns the id of the request; see pgkeeper.requests.';
-- Makes another node the master. On a running master this requests a switchover, which loses nothing. A
-- standby cannot store a request, so there the error explains how to request a failover.

create function pgkeeper.failover(target text, accept_data_loss boolean default false) returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  master text;
begin
  perform pgkeeper.check_planned_node('failover', target);
  if pg_is_in_recovery() then
    raise exception 'failover: this server is a standby, so it cannot store the request'
      using errcode = 'read_only_sql_transaction',
            hint = format('If automatic failover is blocked, run on any host: pgkeeper failover %s. Or call the function '
                          'failover_here on that standby, and keep the session open. If the master is running, '
                          'use pgkeeper.switchover on the master.', quote_ident(target));
  end if;
  if accept_data_loss is null then
    raise exception 'failover: accept_data_loss must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select n.name into master from pgkeeper.node_info n where n.is_master;
  if target = master then
    raise exception 'failover: "%" is the master already, and takes writes', target
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  raise notice 'the master "%" takes writes, so this is a switchover: nothing is lost', master;
  return pgkeeper.switchover(target);
end
$$;

comment on function pgkeeper.failover(text, boolean) is
  'On a running master, requests a switchover to that node. Returns the id of the request; see pgkeeper.requests.';
-- Suspends automatic promotion and fencing until resume. The pause takes effect for the master once a
-- majority has stored it.

create function pgkeeper.pause() returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
  done   text;
begin
  done := pgkeeper.begin_change('pause', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch, c.master into strict state from pgkeeper.cluster_state c for update;
  if state.master is null then
    raise exception 'pause: no node is registered, so there is nothing to pause'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register the master, then its standbys: SELECT pgkeeper.add_node(...).';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'on' then
    return false;
  end if;
  update pgkeeper.cluster_plan c set pause = 'on';
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (state.epoch, state.master, 'paused', 'the cluster was paused: no node is promoted or fenced automatically');
  return true;
end
$$;

comment on function pgkeeper.pause() is
  'Pauses the cluster: no node is promoted or fenced automatically. Returns false if it was already paused.';
-- Ends a pause.
-- On the master, this asks the worker to end it. The worker does so once it holds a majority of the votes, so
-- a master never leaves a pause without its lease.
-- A standby cannot write. If the master is down, the request is a shared advisory lock that the local worker
-- sees, and it lasts as long as this session. The lock's key is the registry version, so it cannot end a
-- later pause.
-- A paused master is not fenced. Without synchronous replication it may still acknowledge commits while it is
-- unreachable, so the operator must confirm that it is down.

create function pgkeeper.resume(master_is_down boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  state  record;
  before text;
  plan   record;
  done   text;
begin
  if master_is_down is null then
    raise exception 'resume: master_is_down must not be NULL' using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  select c.pause into strict before from pgkeeper.cluster_plan c;
  if before = 'off' then
    return false;
  end if;
  if not pg_is_in_recovery() then
    done := pgkeeper.begin_change('resume', null);
    if done is not null then
      return done::boolean;
    end if;
    perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
    perform from pgkeeper.cluster_state c for update;
    update pgkeeper.cluster_plan c set pause = 'ending' where c.pause = 'on';
    return true;
  end if;
  select c.master, c.sync_needed, c.version, n.conninfo into strict state
    from pgkeeper.cluster_state c join pgkeeper.node_info n on n.name = c.master;
  if pgkeeper.indirect_polling(state.conninfo) then
    perform pgkeeper.refuse_on_standby('resume');
  elsif state.sync_needed = 0 and not master_is_down then
    raise exception 'resume: the master "%" does not answer, and may still acknowledge commits, because synchronous replication is not in force',
        state.master
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'A paused master is not fenced when it is cut off. Make sure that it is down, then: SELECT pgkeeper.resume(master_is_down => true).';
  end if;
  select p.maintenance, coalesce(p.priority, round((pgkeeper.setting_quantity('pg_keeper.priority')).amount), 1) = 0 as is_last into plan
    from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name where n.name = pgkeeper.own_name();
  if plan.maintenance or plan.is_last then
    raise exception 'resume: "%" %, so it cannot replace the master', pgkeeper.own_name(),
        case when plan.maintenance then 'is in maintenance' else 'has priority 0' end
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'This ends the pause only for the node on which you run it. Run it on the best standby: pgkeeper explain names it.';
  end if;
  perform pg_advisory_lock_shared(1885825904, (state.version % 2147483647)::int);
  return true;
end
$$;

comment on function pgkeeper.resume(boolean) is
  'Ends a pause. Returns false if there is none. On a standby whose master is down, the request lasts as long as the session.';
-- Is there a standby other than this node whose priority and maintenance allow its promotion? With NULL,
-- every standby is considered.

create function pgkeeper.candidate_beside(node text) returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
  select exists (
    select from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name
    where not n.is_master and n.name is distinct from candidate_beside.node
      and not coalesce(p.maintenance, false) and coalesce(p.priority, 1) > 0)
$$;

comment on function pgkeeper.candidate_beside(text) is
  'True if priority and maintenance allow the promotion of a standby other than this node.';
-- Begins or ends a node's maintenance. Such a node is never promoted, and its worker leaves its server alone.
-- The master is refused. So is the last candidate, unless accept_no_candidate is true.

create function pgkeeper.set_maintenance(node text, "on" boolean, accept_no_candidate boolean default false) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  is_master boolean;
  epoch     bigint;
  done      text;
  outage    text;
begin
  done := pgkeeper.begin_change('set_maintenance', null);
  if done is not null then
    return done::boolean;
  end if;
  is_master := pgkeeper.check_planned_node('set_maintenance', node);
  if "on" is null or accept_no_candidate is null then
    raise exception 'set_maintenance: % must not be NULL', case when "on" is null then '"on"' else 'accept_no_candidate' end
      using errcode = 'null_value_not_allowed', hint = 'Give true or false.';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select coalesce((select p.maintenance from pgkeeper.node_plan p where p.name = node), false)) = "on" then
    return false;
  end if;
  select format('without the nodes in maintenance, %s of %s voters are left, so writes stop while those nodes are down. '
                'To switch them off, first make them replicas with pgkeeper make-replica, and afterwards nodes with make-node', v.others, v.total)
    into outage
    from (select count(*) as total, count(*) filter (where one ->> 'name' <> node and p.maintenance is not true) as others
          from pgkeeper.cluster_state c cross join jsonb_array_elements(c.voters) one
          left join pgkeeper.node_plan p on p.name = one ->> 'name') v
    where "on" and v.others * 2 <= v.total and (v.total > 2 or v.total = 2 and lower(current_setting('pg_keeper.quorum', true)) = 'strict');
  if "on" and is_master then
    raise exception 'set_maintenance: "%" is the master', node
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
  elsif "on" and not accept_no_candidate and not pgkeeper.candidate_beside(node) then
    raise exception 'set_maintenance: "%" is the last node that could replace the master', node
      using errcode = 'object_not_in_prerequisite_state',
            hint = case when exists (select from pgkeeper.node_plan p join pgkeeper.node_info n on n.name = p.name
                                     where p.maintenance and not n.is_master and n.name <> node)
                        then 'End the maintenance of another node first. ' else '' end
                   || format('To continue without a failover candidate: SELECT pgkeeper.set_maintenance(%L, true, accept_no_candidate => true).', node)
                   || coalesce(' But ' || outage || '.', '');
  elsif outage is not null then
    raise warning '%', outage;
  end if;
  if "on" and pgkeeper.candidate_beside(node) and not exists (
    select from pgkeeper.node_info n left join pgkeeper.node_plan p on p.name = n.name
    where not n.is_master and n.name <> node and not coalesce(p.maintenance, false) and coalesce(p.priority, 1) > 0
      and pgkeeper.worker_beside(n.name) and n.name in (select r.application_name from pg_stat_replication r)
  ) then
    raise warning 'no node could replace the master now: every other candidate is down, or has no running worker';
  end if;
  insert into pgkeeper.node_plan as p (name, maintenance) values (node, "on")
    on conflict (name) do update set maintenance = excluded.maintenance;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, case when "on" then 'maintenance-begun' else 'maintenance-ended' end,
            case when "on" then format('%s is in maintenance: it will not be promoted, and its worker leaves its server alone', node)
                 else format('maintenance of %s has ended', node) end);
  return true;
end
$$;

comment on function pgkeeper.set_maintenance(text, boolean, boolean) is
  'Begins or ends the maintenance of a node: it is not promoted, and its worker leaves its server alone. Returns false if nothing changed.';
-- Overrides a node's pg_keeper.priority for all workers at once. NULL removes the override. Setting the last
-- candidate to 0 is taken as deliberate, and only raises a warning.

create function pgkeeper.set_priority(node text, priority integer) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch bigint;
  done  text;
begin
  done := pgkeeper.begin_change('set_priority', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.check_planned_node('set_priority', node);
  if priority not between 0 and 1000000 then
    raise exception 'set_priority: % is out of range', priority
      using errcode = 'invalid_parameter_value', hint = 'Give 0 (never promoted) to 1000000; a higher priority is preferred; NULL: the setting of that server counts (pg_keeper.priority).';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if (select p.priority from pgkeeper.node_plan p where p.name = node) is not distinct from set_priority.priority then
    return false;
  end if;
  insert into pgkeeper.node_plan as p (name, priority) values (node, set_priority.priority)
    on conflict (name) do update set priority = excluded.priority;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'priority-set',
            case when priority is null then format('priority of %s was reset to its pg_keeper.priority', node)
                 else format('priority of %s is %s', node, priority) end);
  if priority = 0 and not pgkeeper.candidate_beside(null) then
    raise warning 'no node could replace the master now'
      using hint = format('To make "%s" a candidate again: SELECT pgkeeper.set_priority(%L, NULL).', node, node);
  end if;
  return true;
end
$$;

comment on function pgkeeper.set_priority(text, integer) is
  'Sets the priority of a node. 0: never promoted. NULL: use pg_keeper.priority of its server.';
-- Refuses an upstream that is neither a node nor a replica, or that would close a cycle. The caller must have
-- locked the row of cluster_state, or two transactions could each add half of a cycle.

create function pgkeeper.check_upstream(replica text, upstream text) returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  chain text[] := array[replica];
  next  text := upstream;
begin
  while next is not null loop
    if next = any (chain) then
      raise exception 'replica "%" cannot stream from "%": that would be a cycle (%)', replica, upstream, array_to_string(chain || next, ' -> ')
        using errcode = 'invalid_parameter_value', hint = 'Name a node, or a replica that does not get its WAL through this one.';
    end if;
    chain := chain || next;
    next := (select r.upstream from pgkeeper.replica_info r where r.name = next);
  end loop;
  if exists (select from pgkeeper.witness_info w where w.name = upstream) then
    raise exception '"%" is a witness and has no WAL to stream', upstream
      using errcode = 'invalid_parameter_value', hint = 'Name a node or a replica as upstream. Without an upstream, a replica streams from the master.';
  elsif upstream not in (select n.name from pgkeeper.node_info n union all select r.name from pgkeeper.replica_info r) then
    raise exception 'the upstream "%" is neither a node nor a replica', left(upstream, 63)
      using errcode = 'invalid_parameter_value',
            hint = format('Name one of: %s. Without an upstream, a replica streams from the master.',
                          (select string_agg(s.name, ', ' order by s.seqno)
                           from (select n.seqno, n.name from pgkeeper.node_info n
                                 union all select r.seqno, r.name from pgkeeper.replica_info r where r.name <> replica) s));
  end if;
end
$$;

comment on function pgkeeper.check_upstream(text, text) is 'Refuses an unknown upstream, a witness and a cycle.';
-- Refuses a name that is not a registered replica. Returns the replica's conninfo.

create function pgkeeper.check_replica(what text, replica text) returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
  its_conninfo text := (select r.conninfo from pgkeeper.replica_info r where r.name = replica);
begin
  if its_conninfo is not null then
    return its_conninfo;
  elsif replica is null then
    raise exception '%: the replica must not be NULL', what
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.replica_info.';
  end if;
  raise exception '%: %', what, case
      when exists (select from pgkeeper.node_info n where n.name = replica) then format('"%s" is a node, not a replica', replica)
      else format('no replica is registered as "%s"', left(replica, 63)) end
    using errcode = 'invalid_parameter_value',
          hint = coalesce('The replicas are: ' || (select string_agg(r.name, ', ' order by r.seqno) from pgkeeper.replica_info r) || '.',
                          'No replica is registered at all; see pgkeeper.add_replica.');
end
$$;

comment on function pgkeeper.check_replica(text, text) is 'Refuses a name that is not a registered replica. Returns its conninfo.';
-- Registers a replica: a standby of this cluster that streams under that name, from any server. Its worker
-- points it to its upstream. All checks run before the first change. The lock order is that of add_node.

create function pgkeeper.add_replica(name text, conninfo text, upstream text default null) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  facts  jsonb;
  logged text := pgkeeper.hide_statement();
  done   text;
  needed integer;
begin
  done := pgkeeper.begin_change('add_replica', conninfo);
  if done is not null then
    return done::boolean;
  end if;
  if conninfo is null or btrim(conninfo) = '' then
    raise exception 'conninfo must not be %', case when conninfo is null then 'NULL' else 'empty' end
      using errcode = case when conninfo is null then 'null_value_not_allowed' else 'invalid_parameter_value' end,
            hint = 'Give a libpq connection string by which every node reaches the replica, such as ''host=... port=5432 dbname=... user=...''.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.node_info) then
    raise exception 'register the master first: no node is registered yet'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Register this server with SELECT pgkeeper.add_node(...), then the replica.';
  end if;
  perform pgkeeper.check_node_name(name);
  perform pgkeeper.check_conninfo(name, conninfo);
  perform pgkeeper.check_joining(name, conninfo);
  perform pgkeeper.check_upstream(name, upstream);
  -- Every replica falls back to the master while its upstream is gone, and must not take a node's place there.
  needed := (select count(*) from pgkeeper.node_info) + (select count(*) from pgkeeper.replica_info);
  if needed > least(current_setting('max_wal_senders')::integer, current_setting('max_replication_slots')::integer) then
    raise exception 'no room for replica "%": max_wal_senders and max_replication_slots must be at least %', name, needed
      using errcode = 'configuration_limit_exceeded',
            hint = format('Run: pgkeeper set max_wal_senders=%1$s max_replication_slots=%1$s; then: pgkeeper restart --pending', needed + 10);
  end if;
  facts := pgkeeper.standby_facts(conninfo);
  perform pgkeeper.check_standby_server(name, facts);
  perform pgkeeper.refuse_second_name(name, facts);
  perform pgkeeper.check_database(facts);

  perform from pgkeeper.cluster_state c for update;
  insert into pgkeeper.replica_info (name, conninfo, upstream) values (add_replica.name, add_replica.conninfo, add_replica.upstream);
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, add_replica.name, 'replica-added', format('%s was registered as replica of %s', add_replica.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'upstream', upstream)
    from pgkeeper.cluster_state c;
  perform pgkeeper.show_statement(logged);
  return true;
end
$$;

comment on function pgkeeper.add_replica(text, text, text) is
  'Registers a replica: a standby that never votes and is never promoted. It streams from upstream, or from the master if that is NULL.';
-- Removes a replica. Its server keeps running, and its worker stops managing it. The replicas that streamed
-- from it go to the master (triggers/node_info_changed.sql).

create function pgkeeper.del_replica(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('del_replica', null);
  if done is not null then
    return done::boolean;
  end if;
  if name is null then
    raise exception 'the replica to remove must not be NULL'
      using errcode = 'null_value_not_allowed', hint = 'Give its name, as in pgkeeper.replica_info.';
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if not exists (select from pgkeeper.replica_info r where r.name = del_replica.name) then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  delete from pgkeeper.replica_info r where r.name = del_replica.name;
  delete from pgkeeper.node_state s where s.name = del_replica.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, del_replica.name, 'replica-removed', format('%s is no longer a replica', del_replica.name),
           jsonb_build_object('version', c.version)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.del_replica(text) is 'Removes a replica: true if removed, false if unknown.';
-- Changes the server that a replica streams from. The trigger of replica_info checks the upstream.

create function pgkeeper.set_upstream(name text, upstream text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('set_upstream', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  perform pgkeeper.check_replica('set_upstream', name);
  if (select r.upstream from pgkeeper.replica_info r where r.name = set_upstream.name) is not distinct from upstream then
    return false;
  end if;
  perform from pgkeeper.cluster_state c for update;
  update pgkeeper.replica_info r set upstream = set_upstream.upstream where r.name = set_upstream.name;
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, set_upstream.name, 'upstream-set', format('the upstream of %s is %s', set_upstream.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'upstream', upstream)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.set_upstream(text, text) is
  'Sets the node or replica that a replica streams from; NULL: the master. Returns false if it was set already.';
-- Turns a replica into a node, without a copy. The server must pass the checks of add_node. The master's
-- worker then makes it a voter. Replicas that stream from it keep doing so.

create function pgkeeper.make_node(name text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  conninfo text;
  upstream text;
  facts    jsonb;
  done     text;
begin
  done := pgkeeper.begin_change('make_node', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if exists (select from pgkeeper.node_info n where n.name = make_node.name) then
    return false;
  end if;
  conninfo := pgkeeper.check_replica('make_node', name);
  perform pgkeeper.check_joining(name, conninfo);
  facts := pgkeeper.standby_facts(conninfo);
  if facts ->> 'delay' <> '0' then
    raise exception 'replica "%" is delayed by %, and a node must replay WAL at once', name, facts ->> 'delay'
      using errcode = 'object_not_in_prerequisite_state',
            hint = 'On that server: ALTER SYSTEM SET recovery_min_apply_delay = 0; SELECT pg_reload_conf(); try again when it has caught up.';
  end if;
  select r.upstream into upstream from pgkeeper.replica_info r where r.name = make_node.name;
  if upstream <> (select c.master from pgkeeper.cluster_state c) then
    raise exception 'replica "%" streams from "%", and a node must stream from the master', name, upstream
      using errcode = 'object_not_in_prerequisite_state',
            hint = format('Point it to the master first, then try again: SELECT pgkeeper.set_upstream(%L, NULL);', name);
  end if;
  perform pgkeeper.check_standby_node(name, conninfo, facts);
  perform pgkeeper.refuse_beside_lost_node();
  perform pgkeeper.refuse_one_zone(name, (select z.zone from pgkeeper.zones z where z.name = make_node.name), true);
  perform pgkeeper.check_database(facts);
  perform pgkeeper.warn_without_worker(name, conninfo);

  perform from pgkeeper.cluster_state c for update;
  -- The trigger deletes the replica of this name.
  insert into pgkeeper.node_info (name, conninfo) values (make_node.name, conninfo);
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, make_node.name, 'made-node', format('replica %s was made a node', make_node.name),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes))
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.make_node(text) is 'Turns a replica into a node. Returns false if it is a node already.';
-- Turns a standby node into a replica, without a copy. The master's worker takes it out of the synchronous set
-- and the voters, as after del_node. Replicas that stream from it keep doing so.

create function pgkeeper.make_replica(name text, upstream text default null) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '60s'
set pg_keeper.edit_node_info = 'on'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('make_replica', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.node_info in share update exclusive mode;
  if exists (select from pgkeeper.replica_info r where r.name = make_replica.name) then
    if (select r.upstream from pgkeeper.replica_info r where r.name = make_replica.name) is not distinct from upstream then
      return false;
    end if;
    raise exception '"%" is a replica already, with another upstream', name
      using errcode = 'object_not_in_prerequisite_state', hint = format('To change that: SELECT pgkeeper.set_upstream(%L, %L);', name, upstream);
  end if;
  perform from pgkeeper.cluster_state c for update;
  if pgkeeper.check_planned_node('make_replica', name) or name = (select c.master from pgkeeper.cluster_state c) then
    raise exception 'node "%" is the master and cannot become a replica', name
      using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
  end if;
  perform pgkeeper.refuse_last_standby(name);
  insert into pgkeeper.replica_info (name, conninfo, upstream)
    select n.name, n.conninfo, make_replica.upstream from pgkeeper.node_info n where n.name = make_replica.name;
  delete from pgkeeper.node_info n where n.name = make_replica.name;
  delete from pgkeeper.node_plan p where p.name = make_replica.name;
  perform pgkeeper.refresh_flags();
  insert into pgkeeper.events (epoch, node, code, sentence, details)
    select c.epoch, make_replica.name, 'made-replica', format('node %s was made a replica of %s', make_replica.name, coalesce(upstream, 'the master')),
           jsonb_build_object('version', c.version, 'nodes', jsonb_array_length(c.nodes), 'upstream', upstream)
    from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.make_replica(text, text) is
  'Turns a standby node into a replica. Returns false if it is a replica already; the master is refused.';
-- Gives a node a separate address for replication, or removes it with NULL. The address must lead to the same
-- server as the node's conninfo. Removing needs no connection, so it works while that network is down.

create function pgkeeper.set_replication_host(node text, host text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch      bigint;
  done       text;
  registered text;
  other      text;
begin
  done := pgkeeper.begin_change('set_replication_host', null);
  if done is not null then
    return done::boolean;
  end if;
  perform pgkeeper.check_planned_node('set_replication_host', node);
  if host !~ '^[[:alnum:]_:][[:alnum:]_.:-]{0,252}$' or host ~ '^[^:]*:[^:]*$' or host in ('0.0.0.0', '::') then
    raise exception 'set_replication_host: "%" is not the address of a host', left(host, 253)
      using errcode = 'invalid_parameter_value', hint = 'Give one IP address or host name, without a port. NULL: replicate at the host of the conninfo.';
  end if;
  select n.conninfo into registered from pgkeeper.node_info n where n.name = node;
  if host is not null then
    other := pgkeeper.conninfo_override(pgkeeper.conninfo_override(registered, 'host', host), 'hostaddr', '');
    if other is null then
      raise exception 'set_replication_host: the conninfo of "%" ends with an empty value', node
        using errcode = 'invalid_parameter_value', hint = 'Remove that keyword from its conninfo in pgkeeper.node_info.';
    elsif (select count(distinct (f ->> 'identifier', f ->> 'started', f ->> 'port'))
           from unnest(array[pgkeeper.server_facts(registered), pgkeeper.server_facts(other)]) f) > 1 then
      raise exception 'set_replication_host: % leads to another server than the conninfo of "%"', host, node
        using errcode = 'invalid_parameter_value', hint = 'Give another address of the same host.';
    end if;
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if not exists (select from pgkeeper.node_info n where n.name = node and n.conninfo = registered) then
    raise exception 'set_replication_host: "%" was changed or removed meanwhile', node
      using errcode = 'serialization_failure', hint = 'Try again.';
  elsif (select r.host from pgkeeper.replication_hosts r where r.name = node) is not distinct from host then
    return false;
  end if;
  -- An address must identify one node only.
  update pgkeeper.replication_hosts r set former_host = null where r.former_host = set_replication_host.host and r.name <> node;
  insert into pgkeeper.replication_hosts as r (name, host) values (node, set_replication_host.host)
    on conflict (name) do update set host = excluded.host, former_host = coalesce(r.host, r.former_host);
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'replication-host-set',
            format('standbys replicate from %s at %s', node, coalesce(host, 'the host of its conninfo')));
  return true;
end
$$;

comment on function pgkeeper.set_replication_host(text, text) is
  'Sets the address at which standbys stream, rewind and copy from a node. NULL: the host of its conninfo.';
-- A replication host belongs to one server. It is dropped when the node is removed or registered anew, and
-- when its conninfo gets another address, which may be that of another server. The arguments are the rows of
-- node_info before and after the change, or NULL.

create function pgkeeper.forget_replication_host(before jsonb, after jsonb) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  address constant text[] := '{host,hostaddr,port,service,servicefile}';
  was     jsonb := (select jsonb_object_agg(k.keyword, k.value) from pgkeeper.conninfo_keywords(before ->> 'conninfo') k where k.keyword = any (address));
  is_now  jsonb := (select jsonb_object_agg(k.keyword, k.value) from pgkeeper.conninfo_keywords(after ->> 'conninfo') k where k.keyword = any (address));
begin
  if before ->> 'name' = after ->> 'name' and was is not distinct from is_now then
    return;
  end if;
  delete from pgkeeper.replication_hosts r where r.name in (before ->> 'name', after ->> 'name');
  -- An address must identify one node only.
  update pgkeeper.replication_hosts r set former_host = null where r.former_host = is_now ->> 'host';
end
$$;

comment on function pgkeeper.forget_replication_host(jsonb, jsonb) is
  'Drops the replication host of a node that has left its address. Internal.';
-- Puts a node, witness or replica into a zone. NULL takes it out. Call it in the transaction that registers the
-- server, so that the server never votes without its zone.

create function pgkeeper.set_zone(node text, zone text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  epoch bigint;
  other text;
  done  text;
begin
  done := pgkeeper.begin_change('set_zone', null);
  if done is not null then
    return done::boolean;
  end if;
  if zone !~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$' or lower(zone collate "C") = 'default' then
    raise exception 'set_zone: "%" is not the name of a zone', left(zone, 63)
      using errcode = 'invalid_parameter_value',
            hint = 'Use 1 to 63 letters, digits, dots, hyphens and underscores, and not "default". NULL removes the zone.';
  end if;
  perform pgkeeper.give_way(); -- Call this before locking: a call that changes nothing commits too.
  select c.epoch into strict epoch from pgkeeper.cluster_state c for update;
  if not exists (select from pgkeeper.witness_info w where w.name = node union all select from pgkeeper.replica_info r where r.name = node) then
    perform pgkeeper.check_planned_node('set_zone', node);
  end if;
  if (select z.zone from pgkeeper.zones z where z.name = node) is not distinct from set_zone.zone then
    return false;
  end if;
  -- Two spellings would pass for two zones.
  select z.zone into other from pgkeeper.zones z
    where z.name <> node and z.zone <> set_zone.zone and lower(z.zone collate "C") = lower(set_zone.zone collate "C");
  if found then
    raise exception 'set_zone: "%" differs from the zone "%" only in case', zone, other
      using errcode = 'invalid_parameter_value', hint = format('Write %s, or choose a name that is clearly another one.', other);
  end if;
  if exists (select from pgkeeper.node_info n where n.name = node) then
    perform pgkeeper.refuse_one_zone(node, zone, true);
  end if;
  if zone is null then
    delete from pgkeeper.zones z where z.name = node;
  else
    insert into pgkeeper.zones as z (name, zone) values (node, set_zone.zone)
      on conflict (name) do update set zone = excluded.zone;
  end if;
  insert into pgkeeper.events (epoch, node, code, sentence)
    values (epoch, node, 'zone-set', case when zone is null then format('%s has no zone', node) else format('%s is in zone %s', node, zone) end);
  return true;
end
$$;

comment on function pgkeeper.set_zone(text, text) is
  'Puts a node, witness or replica into a zone. NULL: it has none. Returns false if nothing changed.';
-- Refuses a rebuild for the reasons that SQL can see. The worker checks the majority and the commits.

create function pgkeeper.check_rebuild(node text) returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
  other text;
begin
  if not has_function_privilege('pgkeeper.switchover(text)', 'execute') then
    raise exception 'rebuild: permission denied; it needs the right to run a switchover' using errcode = 'insufficient_privilege';
  end if;
  if not exists (select from pgkeeper.replica_info r where r.name = node) then
    if pgkeeper.check_planned_node('rebuild', node) then
      raise exception 'rebuild: "%" is the master', node
        using errcode = 'object_not_in_prerequisite_state', hint = 'Make another node master first: SELECT pgkeeper.switchover().';
    end if;
  end if;
  select r.name into other from pgkeeper.rebuilds r
    where r.state in ('asked', 'running') and r.changed_at > clock_timestamp() - interval '1 min';
  if found then
    raise exception 'rebuild: "%" is being rebuilt, and only one rebuild runs at a time', other
      using errcode = 'object_not_in_prerequisite_state', hint = 'Wait for its end. SELECT * FROM pgkeeper.rebuilds shows the progress.';
  end if;
  -- Older workers give this session no node name. One that has just started or changed its master needs a moment.
  for attempt in 1 .. 40 loop
    if exists (select from pg_stat_activity a
               where a.application_name = left('pgkeeper upkeep ' || node, 63) and pg_has_role(a.usesysid, 'pg_monitor', 'member')) then
      return;
    end if;
    perform pg_sleep(0.1), pg_stat_clear_snapshot();
  end loop;
  raise exception 'rebuild: the worker of "%" is not connected, or is older than release 0.6.0', node
    using errcode = 'object_not_in_prerequisite_state', hint = 'Start or upgrade that worker. Or stop it, and run pgkeeper rejoin --copy on its host. If its data directory is empty, run pgkeeper join there, with the same --name.';
end
$$;

comment on function pgkeeper.check_rebuild(text) is 'Refuses a rebuild that cannot be requested now.';
-- Requests a fresh copy for a standby or a replica. Its worker records the outcome in pgkeeper.rebuilds.
-- The table's lock serialises requests, and blocks no worker.

create function pgkeeper.rebuild(node text) returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  done text;
begin
  done := pgkeeper.begin_change('rebuild', null);
  if done is not null then
    return done::boolean;
  end if;
  lock table pgkeeper.rebuilds in share update exclusive mode;
  perform pgkeeper.check_rebuild(node);
  -- The commit must not wait for the standby that is to be repaired.
  perform pgkeeper.give_way();
  delete from pgkeeper.rebuilds r where r.name = node;
  insert into pgkeeper.rebuilds (name, promotion_id) select node, c.promotion_id from pgkeeper.cluster_state c;
  insert into pgkeeper.events (epoch, node, code, sentence)
    select c.epoch, node, 'rebuild-requested', format('%s has requested a fresh copy for %s', session_user, node) from pgkeeper.cluster_state c;
  return true;
end
$$;

comment on function pgkeeper.rebuild(text) is
  'Requests a fresh copy for a standby or a replica. Returns true once the request is stored; see pgkeeper.rebuilds.';
-- Requests a backup now. The master's worker takes it, or in the Helm chart the container "backup".
-- The worker's report shows whether any backup setting is set (src/postgres/reports/worker-report.ts).

create function pgkeeper.backup(type text default 'incr') returns timestamptz
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '10s'
as $$
declare
  done  text;
  asked timestamptz := date_trunc('milliseconds', clock_timestamp());
begin
  done := pgkeeper.begin_change('backup', null);
  if done is not null then
    return done::timestamptz;
  end if;
  if backup.type is null or backup.type not in ('full', 'incr') then
    raise exception 'backup: the type must be full or incr' using errcode = 'invalid_parameter_value';
  end if;
  if coalesce(current_setting('pg_keeper.backup_command', true), '') = '' and exists (
    select from pg_stat_activity a where a.application_name = 'pgkeeper logins' and strpos(a.query, '["no-backups"]') > 0) then
    raise exception 'backup: pg_keeper.backup_command is not set, so nothing takes backups'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Set it with pgkeeper set; see docs/backups.md.';
  end if;
  -- A backup matters most while the standbys are down.
  perform pgkeeper.give_way();
  insert into pgkeeper.backup_requests values (backup.type, asked)
    on conflict on constraint backup_requests_pkey do update set asked_at = asked;
  perform pg_notify('pgkeeper', 'backup');
  return asked;
end
$$;

comment on function pgkeeper.backup(text) is
  'Requests a backup of the type full or incr, and does not wait. It is the first row of pgkeeper.backups from the returned time on.';
-- Reads the diagnosis that the worker beside this server has written (src/postgres/reports/diagnosis-file.ts). A file
-- needs no WAL, works on a standby, and cannot be written by an ordinary role.
-- The file counts only while its worker polls this server, and if it knows this server's cluster state. Otherwise the
-- result has only the key "missing".

create function pgkeeper.diagnosis_now() returns jsonb
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
  select pg_stat_clear_snapshot();
  with file as materialized (
    select convert_from(pg_read_binary_file('pg_stat_tmp/pgkeeper.diagnosis', 0, 1048576, true), 'SQL_ASCII')::jsonb as report)
  select case
      when worker.since is null and worker.has_session then '{"missing": "rights"}'
      when worker.since is null or worker.polled < clock_timestamp() - (report ->> 'maxSilenceMs')::numeric * interval '1 ms'
        then '{"missing": "worker"}'
      when to_timestamp((report ->> 'writtenAt')::numeric / 1000) >= greatest(worker.since, clock_timestamp() - interval '150 s')
        and (select (c.epoch, c.version) <= ((report ->> 'epoch')::bigint, (report ->> 'version')::bigint) from pgkeeper.cluster_state c)
        then report
      else '{"missing": "diagnosis"}' end
  from file, lateral (
    select min(a.backend_start) filter (where has_rights) as since, max(a.state_change) filter (where has_rights) as polled,
        coalesce(bool_or(r.rolreplication), false) as has_session
      from pg_stat_get_activity(null) a join pg_roles r on r.oid = a.usesysid, lateral (
        select pg_has_role(a.usesysid, 'pg_monitor', 'member')
          and (pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
            or has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')) as has_rights) rights
      where left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || coalesce(report ->> 'node', pgkeeper.own_name()), 63) = a.application_name) worker
$$;

comment on function pgkeeper.diagnosis_now() is 'One attempt of pgkeeper.diagnosis. Internal.';
-- The diagnosis of the worker beside this server. Without a current one, the result has the key "unknown". With "wait",
-- a running worker gets 3 s to catch up, as after pause().
-- A master without its lease then reports that itself, in the words of src/core/detection/master-lease.ts.
-- It is plain SQL, because PL/pgSQL may not load after the server's program was replaced on disk.

create function pgkeeper.diagnosis(wait boolean) returns jsonb
language sql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
  with recursive attempts (number, deadline, report) as (
    select 1, clock_timestamp() + interval '3 s', pgkeeper.diagnosis_now()
    union all
    select number + 1, deadline, case when pg_sleep(0.05) is not null then pgkeeper.diagnosis_now() end from attempts
      where wait and report ->> 'missing' = 'diagnosis' and clock_timestamp() < deadline),
  last as (select report from attempts order by number desc limit 1),
  facts as (
    select report,
           case report ->> 'missing' when 'worker' then 'no worker runs beside this server, so nobody keeps this answer current'
             when 'rights' then 'the role of the worker beside this server lacks pg_monitor, or pg_signal_backend and pg_promote, so nobody keeps this answer current'
             else 'the worker beside this server has no current diagnosis: it is busy, or has just started' end as why,
           case when current_setting('pg_keeper.gate_version', true) not in ('', '2', '3')
             then current_setting('pg_keeper.permit_state', true)::jsonb end as permit
    from last where report ? 'missing')
  select report from last where not report ? 'missing'
  union all
  select jsonb_build_object('unknown', why) from facts where permit ->> 'state' is distinct from 'in-use'
  union all
  select jsonb_build_object('unknown', concat(lapse, '; ', why), 'findings', jsonb_build_array(
      jsonb_build_object('severity', 'problem', 'node', c.master, 'topic', 'lease', 'message', lapse,
                         'fix', 'start its worker; if that runs, see its log'),
      jsonb_build_object('severity', 'problem', 'topic', 'worker', 'message', why, 'fix', 'ask another node, or run pgkeeper check')))
    from facts, pgkeeper.cluster_state c,
      concat(c.master, ' is master without its lease, and accepts only commits that its standbys confirm; ', coalesce(
        case when permit ->> 'isStarved' = 'true' then 'it stays while overloaded, because a successor would get the same load' end,
        'it is replaced in ' || ceil((permit ->> 'graceLeftMs')::numeric / 1000) || ' s unless it gets the lease back',
        'it stays master while they do, because no other node could take over')) lapse
    where permit ->> 'state' = 'in-use'
$$;

comment on function pgkeeper.diagnosis(boolean) is 'The last diagnosis of the local worker. Internal: read the views health and findings.';

-- A view calls its functions with the rights of the reader.
grant execute on function pgkeeper.diagnosis(boolean) to pg_monitor;
-- Epoch and version of cluster_state never decrease. A change raises the version by one, unless the writer
-- has raised it.
-- Every transaction that updates the row, also a manual one, calls give_way so that it cannot block the
-- master's worker for long.
-- A promoted server refuses an operator's changes until its new epoch is written, whoever promoted it. It may
-- lack versions that other nodes have. Its own versions would hide that, and could bring back former voters.
-- This does not apply to a registry that has no master or belongs to another cluster.
-- The writer needs a grant on the table itself, as in require_grant. That also protects every table whose changes
-- are copied here. They have no trigger for it, because creating one would block the workers during an upgrade.

create function pgkeeper.cluster_state_forward() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if not exists (
    select from pg_class c
    where c.oid = tg_relid and (pg_has_role(c.relowner, 'usage') or exists (
      select from (select c.relacl union all select t.attacl from pg_attribute t where t.attrelid = c.oid) l (acl), aclexplode(l.acl) a
      where a.privilege_type = tg_op and case when a.grantee <> 0 then pg_has_role(a.grantee, 'usage') end))
  ) then
    raise exception 'role "%" may not change the registry of pgkeeper', current_user
      using errcode = 'insufficient_privilege',
            detail = 'That needs a grant of UPDATE on pgkeeper.cluster_state. Neither pg_write_all_data nor a grant to PUBLIC applies.',
            hint = 'Connect as a superuser, as the owner of the table, or as the role of the workers.';
  end if;
  if new.epoch < old.epoch or new.version < old.version then
    raise exception 'cluster_state moves forward only: epoch % version % cannot follow epoch % version %',
        new.epoch, new.version, old.epoch, old.version
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  if ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer > (old.promotions -> -1 ->> 'timeline')::integer
     and current_setting('application_name') not like 'pgk %'
     and current_setting('pg_keeper.edit_promoted', true) is distinct from 'on'
     and old.master is not null
     and coalesce(old.system_identifier, old.promotions -> -1 ->> 'drill') = (select s.system_identifier::text from pg_control_system() s) then
    raise exception 'this server was promoted, and is not the master yet'
      using errcode = 'object_not_in_prerequisite_state',
            detail = 'The registry can be changed when a worker has written the new epoch here.',
            hint = 'Try again in a moment. If the error persists, find the master with pgkeeper status. If this server has left its cluster permanently, '
                   'run in this session: SET pg_keeper.edit_promoted = on.';
  end if;
  if new.version = old.version and new is distinct from old then
    new.version := pgkeeper.next_version(old.version);
  elsif new.version > old.version then
    -- The writer has raised the version. Record that, so that this transaction does not raise it again.
    perform pgkeeper.next_version(old.version);
  end if;
  new.changed_at := clock_timestamp();
  perform pgkeeper.give_way();
  return new;
end
$$;

comment on function pgkeeper.cluster_state_forward() is
  'Keeps epoch and version of cluster_state from decreasing, and raises the version.';

create trigger forward before update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_forward();

comment on trigger forward on pgkeeper.cluster_state is 'Epoch and version only move forward.';
-- Notifies every worker of a change. PostgreSQL merges identical notifications of one transaction. The
-- payload never contains a conninfo.
-- Commits that notify are serialised, even while the first of them waits for standbys. This commit must not
-- queue behind such a commit, because it may be the change that ends the wait. The notification is skipped
-- then; the workers also poll.

create function pgkeeper.cluster_state_notify() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if current_setting('synchronous_standby_names') = 'pgkeeper_hold' then
    -- Under a commit hold every commit waits. Skipping the check below also speeds up a failover.
    return null;
  end if;
  if exists (select from pg_locks l join pg_stat_activity a on a.pid = l.pid
             where l.locktype = 'object' and l.database = 0 and l.classid = 'pg_database'::regclass and l.objid = 0
               and l.granted and a.wait_event = 'SyncRep') then
    return null;
  end if;
  perform pg_notify('pgkeeper', format('{"version":%s,"epoch":%s}', new.version, new.epoch));
  return null;
end
$$;

comment on function pgkeeper.cluster_state_notify() is 'Notifies every worker of a change of the registry.';

create trigger notify after update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_notify();

comment on trigger notify on pgkeeper.cluster_state is 'NOTIFY pgkeeper with version and epoch.';
-- Protects the only row of cluster_state from deletion.

create function pgkeeper.cluster_state_keep() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  raise exception 'the row of pgkeeper.cluster_state cannot be removed'
    using errcode = 'object_not_in_prerequisite_state', hint = 'The workers read it; update it instead.';
end
$$;

comment on function pgkeeper.cluster_state_keep() is 'Refuses to empty cluster_state.';

create trigger keep before delete or truncate on pgkeeper.cluster_state
  for each statement execute function pgkeeper.cluster_state_keep();

comment on trigger keep on pgkeeper.cluster_state is 'Refuses DELETE and TRUNCATE.';
-- Handles every change of node_info, by a function or manual. It either refuses the change, or copies it into
-- cluster_state, which raises the version once per transaction and notifies the workers.
-- The row is locked before it is read, so two transactions never start from the same version.

create function pgkeeper.node_info_changed() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if tg_table_name in ('node_info', 'witness_info', 'replica_info') then
    perform pgkeeper.refuse_edit_by_hand(split_part(tg_table_name, '_', 1), tg_op, to_jsonb(old), to_jsonb(new));
    -- Check only a changed conninfo: rows stored by an earlier release must stay usable and restorable.
    if tg_op = 'UPDATE' and new.conninfo <> old.conninfo then
      perform pgkeeper.check_conninfo(new.name, new.conninfo);
    end if;
  elsif tg_op = 'INSERT' and current_setting('check_function_bodies') = 'off'
        and current_query() collate "C" ~ '(COPY|INSERT INTO) pgkeeper[.]' then
    -- That is how a dump loads its rows. They would apply to the nodes of the same names.
    if exists (select from pgkeeper.cluster_state c, pg_control_system() s
               where c.master is not null and coalesce(c.system_identifier, c.promotions -> -1 ->> 'drill') = s.system_identifier::text) then
      raise exception 'pgkeeper.% cannot be restored into a running cluster', tg_table_name
        using errcode = 'object_not_in_prerequisite_state', hint = 'Leave out the schemas of pgkeeper: pg_dump -N ''pgkeeper*''.';
    end if;
  end if;
  perform from pgkeeper.cluster_state c for update;
  -- nextval logs 32 values ahead, which the next master would skip. setval logs the exact one.
  if tg_table_name like '%info' and tg_op = 'INSERT' and has_sequence_privilege('pgkeeper.node_info_seqno_seq', 'update')
     and has_sequence_privilege('pgkeeper.node_info_seqno_seq', 'select') then
    perform setval('pgkeeper.node_info_seqno_seq', s.last_value, s.is_called) from pgkeeper.node_info_seqno_seq s;
  end if;
  if tg_table_name = 'node_info' and tg_level = 'ROW' then
    perform pgkeeper.forget_replication_host(to_jsonb(old), to_jsonb(new));
  end if;
  if tg_table_name = 'replica_info' and tg_op in ('INSERT', 'UPDATE') then
    -- A restore may load a replica before its upstream. The cluster state has no master then.
    if (select c.master is not null from pgkeeper.cluster_state c) then
      perform pgkeeper.check_upstream(new.name, new.upstream);
    end if;
  elsif tg_table_name in ('node_info', 'replica_info') and tg_op <> 'UPDATE' then
    -- This is done here because a worker of 0.2.0 that adopts a witness's cluster state writes only the nodes.
    -- A node replaces the replica of its name, and the replicas go with the last node.
    delete from pgkeeper.replica_info r
      where r.name in (select n.name from pgkeeper.node_info n) and tg_op = 'INSERT' or not exists (select from pgkeeper.node_info);
    -- A replica whose upstream was removed streams from the master.
    update pgkeeper.replica_info r set upstream = null
      where tg_op <> 'INSERT'
        and r.upstream not in (select n.name from pgkeeper.node_info n union all select o.name from pgkeeper.replica_info o);
  end if;
  -- A zone goes with its server. It stays when a node becomes a replica, and the other way round.
  -- A forced failover leaves the zones of the lost servers for their return. Those go with the last node.
  if tg_table_name in ('node_info', 'witness_info', 'replica_info') and tg_op in ('DELETE', 'TRUNCATE') then
    delete from pgkeeper.zones z where (z.name = to_jsonb(old) ->> 'name' or tg_op = 'TRUNCATE' or not exists (select from pgkeeper.node_info))
      and z.name not in (
      select n.name from pgkeeper.node_info n union all select w.name from pgkeeper.witness_info w
      union all select r.name from pgkeeper.replica_info r);
  end if;
  update pgkeeper.cluster_state c set nodes = pgkeeper.registry_json(), version = pgkeeper.next_version(c.version);
  return null;
end
$$;

comment on function pgkeeper.node_info_changed() is 'Copies node_info into cluster_state and raises the version.';

create trigger changed after insert or delete on pgkeeper.node_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger updated after update on pgkeeper.node_info
  for each row when (old is distinct from new) execute function pgkeeper.node_info_changed();

comment on trigger updated on pgkeeper.node_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.node_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.node_info is 'Copies the change into cluster_state.';
-- A change is handled like one of node_info: it is copied into cluster_state, and the workers are notified.

create trigger changed after insert or delete or update on pgkeeper.witness_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.witness_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.witness_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.witness_info is 'Copies the change into cluster_state.';
-- A change is handled like one of node_info: it is copied into cluster_state, and the workers are notified.

create trigger changed after insert or delete or update on pgkeeper.replica_info
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.replica_info is 'Copies the change into cluster_state.';

create trigger truncated after truncate on pgkeeper.replica_info
  for each statement execute function pgkeeper.node_info_changed();

comment on trigger truncated on pgkeeper.replica_info is 'Copies the change into cluster_state.';
-- As for node_info: the open request is part of cluster_state.nodes.

create trigger changed after insert or update or delete on pgkeeper.requests
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.requests is 'Copies the open request into cluster_state.';
-- A node's maintenance and priority are part of cluster_state.nodes, so a change is handled like one of
-- node_info.

create trigger changed after insert or update or delete on pgkeeper.node_plan
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.node_plan is 'Copies the change into cluster_state.';
-- A node's replication host is part of cluster_state.nodes, so a change is handled like one of node_info.

create trigger changed after insert or update or delete on pgkeeper.replication_hosts
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.replication_hosts is 'Copies the change into cluster_state.';
-- A zone is part of cluster_state.nodes, so a change is handled like one of node_info.

create trigger changed after insert or update or delete on pgkeeper.zones
  for each row execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.zones is 'Copies the change into cluster_state.';
-- As for node_info: whether the cluster is paused is part of cluster_state.nodes.

create trigger changed after update on pgkeeper.cluster_plan
  for each row when (old is distinct from new) execute function pgkeeper.node_info_changed();

comment on trigger changed on pgkeeper.cluster_plan is 'Copies the change into cluster_state.';
-- Marks a row of settings or hba as this cluster's if it is made here, which its time shows. A row of a dump or of
-- a subscription has an earlier time. It gets no mark, because a cluster from a backup shares its origin's identifier.
-- A restore without triggers keeps the mark of the other cluster.

create function pgkeeper.mark_cluster() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if tg_op = 'INSERT' or new.set_at <> old.set_at then
    new.system_identifier := case when new.set_at between now() and greatest(now(), clock_timestamp())
      then (select s.system_identifier::text from pg_control_system() s) end;
  end if;
  return new;
end
$$;

comment on function pgkeeper.mark_cluster() is 'Sets system_identifier of a row that is made in this cluster.';

create trigger mark before insert or update on pgkeeper.settings
  for each row execute function pgkeeper.mark_cluster();

comment on trigger mark on pgkeeper.settings is 'Tells the rows of this cluster from restored ones.';

create trigger mark before insert or update on pgkeeper.hba
  for each row execute function pgkeeper.mark_cluster();

comment on trigger mark on pgkeeper.hba is 'Tells the rows of this cluster from restored ones.';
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
-- Whoever writes pgkeeper.settings, settings_trial or upgrade can run programs on every node. Whoever writes
-- pgkeeper.hba can log in as any role. So these triggers demand ownership, or a grant on the table or one of its columns.
-- Membership in pg_write_all_data is not enough, and neither is a grant to PUBLIC.
-- They fire always, because a role that loads data often has session_replication_role = replica.
-- A subscription fires no statement trigger, so each table also has a row trigger.

create function pgkeeper.require_grant() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if not exists (
    select from pg_class c
    where c.oid = tg_relid and (pg_has_role(c.relowner, 'usage') or exists (
      select from (select c.relacl union all select t.attacl from pg_attribute t where t.attrelid = c.oid) l (acl), aclexplode(l.acl) a
      where a.privilege_type = tg_op and case when a.grantee <> 0 then pg_has_role(a.grantee, 'usage') end))
  ) then
    raise exception 'role "%" may not change pgkeeper.%', current_user, tg_table_name
      using errcode = 'insufficient_privilege',
            detail = 'Neither pg_write_all_data nor a grant to PUBLIC applies to this table.',
            hint = 'Connect as a superuser, as the owner of the table, or as the role of the workers.';
  end if;
  return null;
end
$$;

comment on function pgkeeper.require_grant() is 'Refuses a change by a role that has no grant on the table itself.';

create trigger guard before insert or update or delete or truncate on pgkeeper.settings
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.settings
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.settings enable always trigger guard, enable always trigger guard_rows, enable always trigger mark;

comment on trigger guard on pgkeeper.settings is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.settings is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.settings_trial
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.settings_trial
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.settings_trial enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.settings_trial is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.settings_trial is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.hba
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.hba
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.hba enable always trigger guard, enable always trigger guard_rows, enable always trigger mark;

comment on trigger guard on pgkeeper.hba is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.hba is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.upgrade
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.upgrade
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.upgrade enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.upgrade is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.upgrade is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.rebuilds
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.rebuilds
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.rebuilds enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.rebuilds is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.rebuilds is 'Keeps out their subscriptions.';
-- The cluster as this server sees it. The view contacts no other server, so it works on an isolated standby
-- too. Unknown values are NULL.
-- - state: from the application_name of the worker's session on this server ('pgk STATE NAME', truncated to
--   63 bytes), if the session has a worker's role. Without such a session: "unreachable".
-- - timeline, lsn, lag_bytes: current values of this server. The master also shows the replay position of its
--   streaming standbys.
-- - since: when the state began, if it is the state last reported to the master.
-- - lease: the node whose worker holds this server's vote. Only in this server's row.
-- - address: host and port. The view calls no function for it, so that the grants of earlier releases suffice.
-- - confirms_commits: a member of the synchronous set in force. On the master, PostgreSQL must also count its stream.
-- For a witness only name and address are known. `pgkeeper status` connects to it, and shows who holds its vote.
-- A reader needs pg_monitor, or every node looks unreachable. docs/monitoring.md lists all grants.

create view pgkeeper.status as
  select s.name, s.role, s.state, s.is_nextmaster and not s.maintenance and cluster.pause = 'off' as is_nextmaster,
         s.is_sync, s.timeline, s.lsn, s.lag_bytes, s.since, s.lease,
         case when s.conninfo ~ '^postgres(ql)?://'
           then coalesce(substring(s.conninfo from '[?&]host=([^&]*)'), substring(s.conninfo from '://(?:[^/@]*@)?([^/?@]*)(?:[/?]|$)'))
                || coalesce(':' || substring(s.conninfo from '[?&]port=([0-9]+)'), '')
           else case when given.host like '%:%' then '[' || given.host || ']' else given.host end || coalesce(':' || given.port, '') end as address,
         cluster.pause <> 'off' as paused, s.maintenance, s.confirms_commits
  from (
  select n.seqno,
         n.name,
         case when n.is_master then 'master' else 'standby' end as role,
         coalesce(worker.state, 'unreachable') as state,
         n.is_nextmaster,
         n.is_sync,
         -- Without a stream, the control data of a standby lag behind the promotion that it has replayed.
         case when n.name = here.name and pg_catalog.pg_is_in_recovery() then greatest(here.timeline, (c.promotions -> -1 ->> 'timeline')::integer)
              when n.name = here.name or stream.state = 'streaming' then here.timeline end as timeline,
         case when n.name = here.name then here.lsn else stream.replay_lsn end as lsn,
         case when n.name = here.name then here.lag_bytes
              when stream.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.lsn, stream.replay_lsn), 0)::bigint end as lag_bytes,
         known.since,
         case when n.name = here.name then pgkeeper.vote_holder() end as lease,
         n.conninfo,
         coalesce(plan.maintenance, false) as maintenance,
         c.sync_needed > 0 and n.name = any (c.sync_members)
           and (pg_catalog.pg_is_in_recovery() or coalesce(stream.sync_state in ('sync', 'quorum'), false)) as confirms_commits
  from pgkeeper.node_info n
  cross join pgkeeper.cluster_state c
  left join pgkeeper.node_plan plan on plan.name = n.name
  cross join (select pgkeeper.own_name() as name, p.timeline, p.lsn, p.lag_bytes
              from pgkeeper.own_position() p offset 0) here
  left join lateral (
    select pg_catalog.split_part(a.application_name, ' ', 2) as state
    from pg_catalog.pg_stat_activity a
    where a.application_name like 'pgk %'
      and (pg_catalog.pg_get_userbyid(a.usesysid) = current_user or pg_catalog.pg_has_role(a.usesysid, 'pg_monitor', 'member')
           and (pg_catalog.pg_has_role(a.usesysid, 'pg_signal_backend', 'member')
                or pg_catalog.has_function_privilege(a.usesysid, 'pg_catalog.pg_promote(boolean, integer)', 'execute')))
      and pg_catalog.left('pgk ' || pg_catalog.split_part(a.application_name, ' ', 2) || ' ' || n.name, 63) = a.application_name
    order by a.backend_start desc
    limit 1) worker on true
  left join lateral (
    select r.state, r.replay_lsn, r.sync_state
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not pg_catalog.pg_is_in_recovery()
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) stream on true
  left join pgkeeper.node_state known on known.name = n.name and known.state = coalesce(worker.state, 'unreachable')
  union all
  select w.seqno, w.name, 'witness' as role, 'witness' as state, false as is_nextmaster, false as is_sync, null::integer as timeline,
         null::pg_lsn as lsn, null::bigint as lag_bytes, null::timestamptz as since, null::text as lease,
         w.conninfo, false as maintenance, false as confirms_commits
  from pgkeeper.witness_info w) s
  cross join pgkeeper.cluster_plan cluster
  cross join lateral (
    select coalesce(k.pairs ->> 'host', k.pairs ->> 'hostaddr') as host, k.pairs ->> 'port' as port
    from (select pg_catalog.jsonb_object_agg(m[1], nullif(pg_catalog.btrim(m[2], ''''), '')) as pairs
          from pg_catalog.regexp_matches(s.conninfo collate "C", $$(\w+)\s*=\s*('(?:[^'\\]|\\.)*'|(?!')(?:[^\s\\]|\\.)*)$$, 'g') m) k) given
  order by s.seqno;

comment on view pgkeeper.status is
  'The cluster as this server sees it, one row per node and witness. Contacts no other server; see also health.';
-- Replication lag. The master shows one row per node, and a standby only its own row. Unknown values are
-- NULL. A reader needs pg_monitor.
-- - state: "master", "disconnected", or the state in pg_stat_replication (on a standby:
--   pg_stat_wal_receiver).
-- - replication_lag: bytes that the master has written and the standby has not flushed. A standby counts only
--   up to the last position that the master reported to it.
-- - apply_lag: bytes that the standby has received and not replayed.
-- - time_lag: age of the last replayed WAL. It is 0 without lag, so it does not grow while the master is
--   idle. If replay stalls, it grows only on the standby itself. On a standby that is not streaming, it is
--   the time since the last replayed transaction.

create view pgkeeper.repl_status as
  select n.name,
         case when here.standby then coalesce(receiver.status, 'disconnected')
              when n.name = here.name then 'master'
              else coalesce(sender.state, 'disconnected') end as state,
         -- greatest() ignores NULL, so test for unknown values first.
         case when here.standby and receiver.latest_end_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(receiver.latest_end_lsn, here.received), 0)::bigint
              when here.standby then null
              when n.name = here.name then 0
              when sender.flush_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(here.received, sender.flush_lsn), 0)::bigint end as replication_lag,
         case when here.standby then pg_catalog.pg_wal_lsn_diff(here.received, here.replayed)::bigint
              when n.name = here.name then 0
              when sender.replay_lsn is not null
              then greatest(pg_catalog.pg_wal_lsn_diff(sender.flush_lsn, sender.replay_lsn), 0)::bigint end as apply_lag,
         case when here.standby and receiver.status = 'streaming' and here.replayed >= here.received then interval '0'
              when here.standby then here.replayed_ago
              when n.name = here.name or sender.replay_lsn >= here.received then interval '0'
              else sender.replay_lag end as time_lag
  from pgkeeper.node_info n
  cross join (
    select pgkeeper.own_name() as name,
           r.standby,
           case when r.standby
                then greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
                else pg_catalog.pg_current_wal_lsn() end as received,
           case when r.standby then pg_catalog.pg_last_wal_replay_lsn() end as replayed,
           pg_catalog.clock_timestamp() - pg_catalog.pg_last_xact_replay_timestamp() as replayed_ago
    from (select pg_catalog.pg_is_in_recovery() as standby offset 0) r offset 0) here
  left join pg_catalog.pg_stat_wal_receiver receiver
    on here.standby and receiver.status <> 'connecting' and receiver.conninfo is not null
  left join lateral (
    select r.state, r.flush_lsn, r.replay_lsn, r.replay_lag
    from pg_catalog.pg_stat_replication r
    where r.application_name = n.name and not here.standby
    order by r.state = 'streaming' desc, r.replay_lsn desc
    limit 1) sender on true
  where not here.standby or n.name = here.name
  order by n.seqno;

comment on view pgkeeper.repl_status is
  'The lag of each standby: bytes not flushed, bytes not replayed, and time.';
-- One row for each change of master and each major upgrade, derived from pgkeeper.events. Unknown values are NULL.
--
-- A change is a master-ready event of a node that was not master before. The other columns come from the
-- events that the same node reported since the previous epoch began. So `downtime` is measured on one clock,
-- and ids give the order. Only `reason` also uses an event of the old master, and ignores its time. That event
-- arrives late or never, so the way in which the new master lost its session must be enough in most cases.
--
-- Every subquery on events must be served by events_history, events_faults or events_upgrades, which list
-- their codes.

create view pgkeeper.history as
  select ready.at,
         ready.epoch,
         old.name as old_master,
         ready.node as new_master,
         case when start.code = 'handover-received' then 'switchover'
              when start.code = 'operator-failover' then 'operator-failover'
              when start.code is null then null
              when fault.code = 'server-stopped' then 'shutdown'
              when fault.code = 'server-frozen' then 'hung-server'
              when fault.code = 'server-unusable' then 'unusable-server'
              -- The guard kills a stalled master, which then looks like a crashed one.
              when outage.failure in ('timeout', 'unreachable') then 'silent-master'
              when outage.failure in ('planned-stop', 'shutting-down') then 'shutdown'
              -- So does a master whose worker hangs or is gone.
              when outage.worker_silent then 'silent-worker'
              -- And one whose worker runs, but got no majority before its permit was spent.
              when outage.without_lease and fault.code is distinct from 'server-crashed' then 'lost-lease'
              -- The guard also fences a server that died with its worker, so the new master's view comes first.
              when outage.worker_silent is null and fault.code = 'server-found-fenced' then 'silent-worker'
              when fault.code = 'server-crashed' or outage.failure = 'cut' or suspicion.code = 'master-crashed'
                or suspicion.details ->> 'failure' = 'refused' then 'crash'
              when suspicion.code is not null then 'silent-master' end as reason,
         -- A negative value means that the clock was set back.
         case when outage.began <= ready.at then ready.at - outage.began end as downtime,
         (select (p.value ->> 'timeline')::integer
          from pgkeeper.cluster_state c, pg_catalog.jsonb_array_elements(c.promotions) p
          where p.value -> 'epoch' = promotion.details -> 'epoch'
          limit 1) as timeline,
         case when promotion.details ->> 'lsn' ~ '^[0-9A-F]{1,8}/[0-9A-F]{1,8}$'
              then (promotion.details ->> 'lsn')::pg_lsn end as lsn,
         least(case when outage.began is not null then lost.id end, suspicion.id, start.id, promotion.id, ready.id)
           as first_event,
         ready.id as last_event
  from (
    -- The master of each epoch, with the epoch before it.
    select m.id, m.at, m.epoch, m.node, m.code,
           pg_catalog.lead(m.node) over newest_first as previous_node,
           coalesce(pg_catalog.lead(m.epoch) over newest_first, 0) as previous_epoch
    from (select distinct on (e.epoch) e.id, e.at, e.epoch, e.node, e.code
          from pgkeeper.events e
          where e.code in ('master-ready', 'lease-kept')
          order by e.epoch desc, e.code = 'lease-kept', e.id) m
    window newest_first as (order by m.epoch desc)) ready
  -- The event that started the last election.
  left join lateral (
    select e.id, e.epoch, e.code from pgkeeper.events e
    where e.code in ('election-started', 'handover-received', 'operator-failover') and e.node = ready.node
      and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
    order by e.epoch desc, e.id desc limit 1) start on true
  -- The new master's own events come first, because the events of the previous epoch may be missing.
  cross join lateral (
    select coalesce((
      select case when e.code = 'former-master' then e.node else e.details ->> 'master' end from pgkeeper.events e
      where e.code in ('election-started', 'handover-received', 'master-crashed', 'master-suspected', 'former-master')
        and e.node = ready.node and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
      order by e.epoch desc, e.id desc limit 1), ready.previous_node) as name
    offset 0) old
  left join lateral (
    select e.id, e.details from pgkeeper.events e
    where e.code = 'promoting' and e.node = ready.node and e.epoch >= ready.previous_epoch and e.epoch < ready.epoch
    order by e.epoch desc, e.id desc limit 1) promotion on true
  -- When the new master lost its session on the old master. An event of an earlier worker process does not
  -- count: that process may have ended with later events that it could not store. Nor does the loss of an old
  -- master that had already come back as a standby. Workers before 0.4.0 do not report `writable`.
  left join lateral (
    select e.id, e.at, e.details from pgkeeper.events e
    where e.code = 'node-lost' and e.node = ready.node and e.epoch = start.epoch and e.id < start.id
      and e.details ->> 'voter' = old.name and e.details ->> 'writable' is distinct from 'false'
      and e.id > coalesce((select pg_catalog.max(w.id) from pgkeeper.events w
                           where w.code = 'worker-started' and w.node = ready.node and w.id < start.id), 0)
    order by e.id desc limit 1) lost on true
  -- The first suspicion after that, or else the last one before the election.
  left join lateral (
    select e.id, e.at, e.code, e.details from pgkeeper.events e
    where e.code in ('master-crashed', 'master-suspected') and e.node = ready.node and e.epoch = start.epoch
      and e.id < start.id and e.id > coalesce(lost.id, 0) and start.code <> 'handover-received'
    order by case when lost.id is null then -e.id else e.id end limit 1) suspicion on true
  -- The first fault from which the old master did not recover. It recovered if it got the lease again, or if
  -- its server came back without being fenced, as after a restart in place.
  left join lateral (
    select e.code from pgkeeper.events e
    where e.code in ('server-crashed', 'server-stopped', 'server-frozen', 'server-found-fenced', 'server-unusable')
      and e.node = old.name and e.epoch = start.epoch
      and e.id > coalesce((select pg_catalog.max(k.id) from pgkeeper.events k
                           where k.code = 'lease-kept' and k.node = old.name and k.epoch = start.epoch), 0)
      and (select n.code from pgkeeper.events n
           where n.code in ('server-back', 'server-retired') and n.node = e.node and n.epoch = e.epoch and n.id > e.id
           order by n.id limit 1) is distinct from 'server-back'
    order by e.id limit 1) fault on true
  -- The outage began when the session was cut, or with the last answer of a silent master. It had not begun
  -- while another node still reached the master. If the master answered again, the start is unknown. With
  -- `writable` it is known, because a master that had resumed its work would have been lost once more.
  left join lateral (
    select greatest(
      case when lost.details ->> 'failure' = 'timeout' and suspicion.details ->> 'silentMs' ~ '^[0-9]{1,12}$'
           then least(lost.at, suspicion.at - (suspicion.details ->> 'silentMs')::bigint * interval '1 millisecond')
           else lost.at end,
      (select e.at from pgkeeper.events e
       where e.code = 'master-seen-by-peer' and e.node = ready.node and e.epoch = start.epoch
         and e.id > lost.id and e.id < start.id
       order by e.id desc limit 1)) as began,
      lost.details ->> 'failure' as failure,
      lost.details ->> 'workerSilent' = 'true' as worker_silent,
      lost.details ->> 'withoutLease' = 'true' as without_lease
    where lost.id is not null and (lost.details ->> 'writable' = 'true' and start.code = 'election-started' or not exists (
      select from pgkeeper.events e
      where e.code = 'node-back' and e.node = ready.node and e.epoch = start.epoch
        and e.id > lost.id and e.id < coalesce(suspicion.id, start.id) and e.details ->> 'voter' = old.name))
    offset 0) outage on true
  where ready.code = 'master-ready' and coalesce(old.name <> ready.node, start.id is not null)
  union all
  -- A major upgrade keeps the master. Its downtime lasts from the stop of the old server until the next lease.
  select coalesce(ready.at, u.at), coalesce(ready.epoch, u.epoch), u.node, u.node, 'upgrade',
         case when stop.at <= ready.at then ready.at - stop.at end,
         1, null, u.id, coalesce(ready.id, u.id)
  from pgkeeper.events u
  -- If another node got that lease, the change has a row of its own.
  left join lateral (
    select e.id, e.at, e.epoch, e.node from pgkeeper.events e
    where e.code in ('master-ready', 'lease-kept') and e.epoch >= u.epoch and e.id > u.id
    order by e.epoch, e.id limit 1) ready on ready.node = u.node
  -- Workers before 0.5.0 do not report the stop.
  left join lateral (
    select (u.details ->> 'stoppedAt')::timestamptz as at
    where u.details ->> 'stoppedAt' ~ '^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{12}Z$'
    offset 0) stop on true
  where u.code = 'upgraded'
  order by epoch, last_event;

comment on view pgkeeper.history is
  'One row for each change of master and each major upgrade: when, from, to, why, and how long there was no master.';
-- The lag of each standby over time, with the columns of repl_status. Unknown values are NULL.

create view pgkeeper.lag_history as
  select s.at, s.master, s.name, s.state, s.replication_lag, s.apply_lag, s.time_lag
  from pgkeeper.lag_samples s;

comment on view pgkeeper.lag_history is
  'The lag of each standby, sampled by the master every pg_keeper.lag_history_interval.';
-- Whether a failover would work now, as `pgkeeper explain` says it.

create view pgkeeper.health as
  select case when d ? 'unknown' then c.master else d ->> 'master' end as master,
         (d ->> 'canFailOver')::boolean as can_fail_over,
         d ->> 'nextMaster' as next_master,
         coalesce(d ->> 'unknown', d ->> 'reason') as reason
  from pgkeeper.diagnosis(true) d, pgkeeper.cluster_state c;

comment on view pgkeeper.health is 'One row: whether a failover would work now (NULL if unknown), who would take over, and otherwise why not.';
-- The problems and warnings of the dashboard. A missing diagnosis is a problem too, so that no rows means healthy.

create view pgkeeper.findings as
  select f.severity, f.node, f.topic, f.message, f.fix
  from pgkeeper.diagnosis(true) d,
       pg_catalog.jsonb_to_recordset(coalesce(d -> 'findings', pg_catalog.jsonb_build_array(pg_catalog.jsonb_build_object(
         'severity', 'problem', 'topic', 'worker', 'message', d ->> 'unknown', 'fix', 'ask another node, or run pgkeeper check'))))
         as f (severity text, node text, topic text, message text, fix text);

comment on view pgkeeper.findings is 'The problems and warnings of the cluster, each with its fix.';
-- PUBLIC gets no privileges: a conninfo may contain a password, and indirect_polling connects to any address
-- it is given. deploy/grants.sql has the privileges of the workers' role.

revoke all on schema pgkeeper from public;
revoke all on all tables in schema pgkeeper from public;
revoke all on all sequences in schema pgkeeper from public;
revoke all on all functions in schema pgkeeper from public;

-- Takes back what ALTER DEFAULT PRIVILEGES has given, because that was meant for an application's objects.
-- A registry with nodes keeps the rights to read, because monitoring may rely on them.
-- The workers' role keeps every right. Its grant on pg_promote identifies it: no default privilege gives that.
do $do$
declare
  in_use boolean := exists (select from pgkeeper.node_info);
  given  record;
begin
  for given in
    with schemas as (select * from pg_namespace n where n.nspname in ('pgkeeper', 'pgkeeper_migrations')),
    objects (type, name, schema, owner, acl) as (
      select 'n', 'schema ' || s.oid::regnamespace::text, s.oid, s.nspowner, s.nspacl from schemas s
      union all
      select case c.relkind when 'S' then 'S' else 'r' end,
          case c.relkind when 'S' then 'sequence ' else 'table ' end || c.oid::regclass::text, s.oid, c.relowner, c.relacl
        from schemas s join pg_class c on c.relnamespace = s.oid
      union all
      select 'f', 'function ' || p.oid::regprocedure::text, s.oid, p.proowner, p.proacl
        from schemas s join pg_proc p on p.pronamespace = s.oid)
    select case a.grantee when 0 then 'public' else a.grantee::regrole::text end as grantee,
        array_agg(format('%s on %s', a.privilege_type, o.name)) as rights
      from objects o, aclexplode(o.acl) a
      where a.grantee <> o.owner
        and case a.grantee when 0 then true else not has_function_privilege(a.grantee, 'pg_promote(boolean, integer)', 'execute') end
        and not (in_use and (a.privilege_type in ('SELECT', 'EXECUTE') or o.type = 'n' and a.privilege_type = 'USAGE'))
        and exists (
          select from pg_default_acl d, aclexplode(d.defaclacl) x
          where d.defaclrole in (select e.owner from objects e) and d.defaclnamespace in (0, o.schema)
            and d.defaclobjtype::text = o.type and x.grantee = a.grantee and x.privilege_type = a.privilege_type)
      group by a.grantee
  loop
    execute (select string_agg(format('revoke %s from %s cascade', r, given.grantee), '; ') from unnest(given.rights) r);
    if in_use then
      raise warning 'role % could change the objects of pgkeeper through default privileges; those rights are revoked', given.grantee
        using hint = 'Review pgkeeper.settings. If that role needs the rights, grant them again.';
    end if;
  end loop;
end
$do$;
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
