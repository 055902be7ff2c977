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
