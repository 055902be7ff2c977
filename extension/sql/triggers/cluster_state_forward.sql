-- cluster_state only moves forward: epoch and version never fall, and a change raises the version by one if the writer has not.
-- However the row came to be locked, by a function or by hand, its transaction gives way to the worker that must write here.
-- A server that an election has promoted takes no change of people before the row of its epoch. It may lack rows that a witness has; with versions of
-- its own it would pass for having them, and bring voters of before back. That election shows in primary_conninfo, to whoever may read it.

create function pgkeeper.cluster_state_forward() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
declare
  elected boolean := false;
begin
  if new.epoch < old.epoch or new.version < old.version then
    raise exception 'cluster_state moves forward only: epoch % version % cannot follow epoch % version %',
        new.epoch, new.version, old.epoch, old.version
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  if current_setting('application_name') not like 'pgk %'
     and ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer > (old.promotions -> -1 ->> 'timeline')::integer then
    -- In force, or in the files alone: the reload after the request may never come. Who may not read both is refused.
    elected := not (has_table_privilege('pg_file_settings', 'select') and has_function_privilege('pg_show_all_file_settings()', 'execute')
                    and exists (select from pg_settings s where s.name = 'primary_conninfo'));
    if not elected then
      elected := exists (select from (select s.name, s.setting from pg_settings s union all select f.name, f.setting from pg_file_settings f) c
                         where c.name = 'primary_conninfo' and substring(c.setting from 'pgkeeper:(\d+)')::numeric > old.epoch);
    end if;
  end if;
  if elected then
    raise exception 'this server has just been promoted, and is not the master yet'
      using errcode = 'object_not_in_prerequisite_state',
            detail = 'The registry can be changed when its worker has written the new epoch.',
            hint = 'Try again in a moment. If it stays so, start the worker of this server. If this server is to leave its cluster for good: '
                   'ALTER SYSTEM RESET primary_conninfo; SELECT pg_reload_conf();';
  end if;
  if new.version = old.version and new is distinct from old then
    new.version := pgkeeper.next_version(old.version);
  elsif new.version > old.version then
    perform pgkeeper.next_version(old.version); -- the writer has raised it; the rest of the transaction need not
  end if;
  new.changed_at := clock_timestamp();
  perform pgkeeper.give_way();
  return new;
end
$$;

comment on function pgkeeper.cluster_state_forward() is 'Keeps epoch and version of cluster_state from falling, and raises the version.';

create trigger forward before update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_forward();

comment on trigger forward on pgkeeper.cluster_state is 'Epoch and version only move forward.';
