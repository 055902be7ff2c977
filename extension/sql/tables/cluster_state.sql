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
