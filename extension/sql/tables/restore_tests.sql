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
