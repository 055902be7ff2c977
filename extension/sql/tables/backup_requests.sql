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
