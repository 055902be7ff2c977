-- Whoever writes pgkeeper.hba can log in as any role. Membership in pg_write_all_data must not be enough for
-- that, so this trigger demands ownership or a grant on the table itself.

create function pgkeeper.hba_guard() returns trigger
language plpgsql
set search_path = pg_catalog, pg_temp
as $$
begin
  if not exists (
    select from pg_class c
    where c.oid = tg_relid and (pg_has_role(c.relowner, 'usage') or exists (
      select from aclexplode(c.relacl) a
      where a.privilege_type = tg_op and case when a.grantee <> 0 then pg_has_role(a.grantee, 'usage') end))
  ) then
    raise exception 'role "%" may not change the client rules in pgkeeper.hba', current_user
      using errcode = 'insufficient_privilege',
            hint = 'Connect as a superuser, as the owner of the table, or as the role of the workers.';
  end if;
  return null;
end
$$;

comment on function pgkeeper.hba_guard() is 'Refuses a change of pgkeeper.hba by a role that has no grant on that table.';

create trigger guard before insert or update or delete on pgkeeper.hba
  for each statement execute function pgkeeper.hba_guard();

comment on trigger guard on pgkeeper.hba is 'Keeps out members of pg_write_all_data.';
