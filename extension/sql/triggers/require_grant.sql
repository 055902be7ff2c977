-- Whoever writes pgkeeper.settings, settings_trial or upgrade can run programs on every node. Whoever writes
-- pgkeeper.hba can log in as any role. So these triggers demand ownership, or a grant on the table or one of its columns.
-- Membership in pg_write_all_data is not enough, and neither is a grant to PUBLIC.
-- They fire always, because a role that loads data often has session_replication_role = replica.
-- A subscription fires no statement trigger, so each table also has a row trigger.

create function pgkeeper.require_grant() returns trigger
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
    raise exception 'role "%" may not change pgkeeper.%', current_user, tg_table_name
      using errcode = 'insufficient_privilege',
            detail = 'Neither pg_write_all_data nor a grant to PUBLIC applies to this table.',
            hint = 'Connect as a superuser, as the owner of the table, or as the role of the workers.';
  end if;
  return null;
end
$$;

comment on function pgkeeper.require_grant() is 'Refuses a change by a role that has no grant on the table itself.';

create trigger guard before insert or update or delete or truncate on pgkeeper.settings
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.settings
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.settings enable always trigger guard, enable always trigger guard_rows, enable always trigger mark;

comment on trigger guard on pgkeeper.settings is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.settings is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.settings_trial
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.settings_trial
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.settings_trial enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.settings_trial is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.settings_trial is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.hba
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.hba
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.hba enable always trigger guard, enable always trigger guard_rows, enable always trigger mark;

comment on trigger guard on pgkeeper.hba is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.hba is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.upgrade
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.upgrade
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.upgrade enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.upgrade is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.upgrade is 'Keeps out their subscriptions.';

create trigger guard before insert or update or delete or truncate on pgkeeper.rebuilds
  for each statement execute function pgkeeper.require_grant();
create trigger guard_rows after insert or update or delete on pgkeeper.rebuilds
  for each row execute function pgkeeper.require_grant();
alter table pgkeeper.rebuilds enable always trigger guard, enable always trigger guard_rows;

comment on trigger guard on pgkeeper.rebuilds is 'Keeps out members of pg_write_all_data.';
comment on trigger guard_rows on pgkeeper.rebuilds is 'Keeps out their subscriptions.';
