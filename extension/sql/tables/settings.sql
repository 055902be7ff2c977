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

-- Members of pg_read_all_data could read the samples in pg_statistic.
alter table pgkeeper.settings alter value set statistics 0;

comment on table pgkeeper.settings is 'Settings for every node. Change them with pgkeeper set.';
comment on column pgkeeper.settings.name is 'Name of the setting, in lower case.';
comment on column pgkeeper.settings.value is 'The value, as in postgresql.conf. NULL after a reset.';
comment on column pgkeeper.settings.set_at is 'Time of the change. A worker applies a row again when this changes.';
comment on column pgkeeper.settings.set_by is 'The role that made the change.';
comment on column pgkeeper.settings.system_identifier is 'The cluster in which the row was made; NULL if it was restored. Workers apply only the rows of their cluster.';
