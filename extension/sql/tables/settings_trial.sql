-- The change that `pgkeeper set` is about to make. Each worker checks it on its host, and applies nothing.

create table pgkeeper.settings_trial (
  id      text  not null,
  changes jsonb not null,
  constraint settings_trial_pkey primary key (id)
);

comment on table pgkeeper.settings_trial is 'A change of settings that the workers are asked to check. Used by pgkeeper set.';
comment on column pgkeeper.settings_trial.id is 'Identifies the change in the answers of the workers.';
comment on column pgkeeper.settings_trial.changes is 'The new value of each setting; null for a reset.';
