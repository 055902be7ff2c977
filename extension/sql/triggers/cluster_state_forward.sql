-- cluster_state only moves forward: epoch and version never fall, and a change raises the version by one if the writer has not.
-- However the row came to be locked, by a function or by hand, its transaction gives way to the worker that must write here.
-- A promoted server takes no change of people before the row of its epoch, whoever has promoted it. It may lack rows that others have; with versions
-- of its own it would pass for having them, and bring voters of before back. A registry without a master, or of another cluster, is open.

create function pgkeeper.cluster_state_forward() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if new.epoch < old.epoch or new.version < old.version then
    raise exception 'cluster_state moves forward only: epoch % version % cannot follow epoch % version %',
        new.epoch, new.version, old.epoch, old.version
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  if ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer > (old.promotions -> -1 ->> 'timeline')::integer
     and current_setting('application_name') not like 'pgk %'
     and current_setting('pg_keeper.edit_promoted', true) is distinct from 'on'
     and old.master is not null
     and old.system_identifier = (select s.system_identifier::text from pg_control_system() s) then
    raise exception 'this server was promoted, and is not the master yet'
      using errcode = 'object_not_in_prerequisite_state',
            detail = 'The registry can be changed when a worker has written the new epoch here.',
            hint = 'Try again in a moment. If it stays so, see pgkeeper status for who is master. On a server that has left its cluster for good, '
                   'in this session: SET pg_keeper.edit_promoted = on.';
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
