-- Requests a backup now. The master's worker takes it.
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
  -- Other roles may not read the command.
  if (case when pg_has_role('pg_read_all_settings', 'usage') then current_setting('pg_keeper.backup_command', true) end <> '') is not true and exists (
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
