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

-- Members of pg_read_all_data could read the samples in pg_statistic.
alter table pgkeeper.hba alter rules set statistics 0;

comment on table pgkeeper.hba is 'Lines of pg_hba.conf for every node. Change them with pgkeeper hba.';
comment on column pgkeeper.hba.stage is 'current: the rules that the nodes apply. trial: rules that the workers only check.';
comment on column pgkeeper.hba.rules is 'The file as it was given. pg_hba.conf has no declared encoding.';
comment on column pgkeeper.hba.set_at is 'Time of the change. It identifies the change in the answers of the workers.';
comment on column pgkeeper.hba.set_by is 'The role that made the change.';
comment on column pgkeeper.hba.system_identifier is 'The cluster in which the row was made; NULL if it was restored. Workers apply only the rows of their cluster.';
