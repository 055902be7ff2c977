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
