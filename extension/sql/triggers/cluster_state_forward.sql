-- Epoch and version of cluster_state never decrease. A change raises the version by one, unless the writer
-- has raised it.
-- Every transaction that updates the row, also a manual one, calls give_way so that it cannot block the
-- master's worker for long.
-- A promoted server refuses an operator's changes until its new epoch is written, whoever promoted it. It may
-- lack versions that other nodes have. Its own versions would hide that, and could bring back former voters.
-- This does not apply to a registry that has no master or belongs to another cluster.
-- The writer needs a grant on the table itself, as in require_grant. That also protects every table whose changes
-- are copied here. They have no trigger for it, because creating one would block the workers during an upgrade.

create function pgkeeper.cluster_state_forward() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if not exists (
    select from pg_class c
    where c.oid = tg_relid and (pg_has_role(c.relowner, 'usage') or exists (
      select from (select c.relacl union all select t.attacl from pg_attribute t where t.attrelid = c.oid) l (acl), aclexplode(l.acl) a
      where a.privilege_type = tg_op and case when a.grantee <> 0 then pg_has_role(a.grantee, 'usage') end))
  ) then
    raise exception 'role "%" may not change the registry of pgkeeper', current_user
      using errcode = 'insufficient_privilege',
            detail = 'That needs a grant of UPDATE on pgkeeper.cluster_state. Neither pg_write_all_data nor a grant to PUBLIC applies.',
            hint = 'Connect as a superuser, as the owner of the table, or as the role of the workers.';
  end if;
  if new.epoch < old.epoch or new.version < old.version then
    raise exception 'cluster_state moves forward only: epoch % version % cannot follow epoch % version %',
        new.epoch, new.version, old.epoch, old.version
      using errcode = 'object_not_in_prerequisite_state';
  end if;
  if ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer > (old.promotions -> -1 ->> 'timeline')::integer
     and current_setting('application_name') not like 'pgk %'
     and current_setting('pg_keeper.edit_promoted', true) is distinct from 'on'
     and old.master is not null
     and coalesce(old.system_identifier, old.promotions -> -1 ->> 'drill') = (select s.system_identifier::text from pg_control_system() s) then
    raise exception 'this server was promoted, and is not the master yet'
      using errcode = 'object_not_in_prerequisite_state',
            detail = 'The registry can be changed when a worker has written the new epoch here.',
            hint = 'Try again in a moment. If the error persists, find the master with pgkeeper status. If this server has left its cluster permanently, '
                   'run in this session: SET pg_keeper.edit_promoted = on.';
  end if;
  if new.version = old.version and new is distinct from old then
    new.version := pgkeeper.next_version(old.version);
  elsif new.version > old.version then
    -- The writer has raised the version. Record that, so that this transaction does not raise it again.
    perform pgkeeper.next_version(old.version);
  end if;
  new.changed_at := clock_timestamp();
  perform pgkeeper.give_way();
  return new;
end
$$;

comment on function pgkeeper.cluster_state_forward() is
  'Keeps epoch and version of cluster_state from decreasing, and raises the version.';

create trigger forward before update on pgkeeper.cluster_state
  for each row execute function pgkeeper.cluster_state_forward();

comment on trigger forward on pgkeeper.cluster_state is 'Epoch and version only move forward.';
