-- PUBLIC gets no privileges: a conninfo may contain a password, and indirect_polling connects to any address
-- it is given. deploy/grants.sql has the privileges of the workers' role.

revoke all on schema pgkeeper from public;
revoke all on all tables in schema pgkeeper from public;
revoke all on all sequences in schema pgkeeper from public;
revoke all on all functions in schema pgkeeper from public;

-- Takes back what ALTER DEFAULT PRIVILEGES has given, because that was meant for an application's objects.
-- A registry with nodes keeps the rights to read, because monitoring may rely on them.
-- The workers' role keeps every right. Its grant on pg_promote identifies it: no default privilege gives that.
do $do$
declare
  in_use boolean := exists (select from pgkeeper.node_info);
  given  record;
begin
  for given in
    with schemas as (select * from pg_namespace n where n.nspname in ('pgkeeper', 'pgkeeper_migrations')),
    objects (type, name, schema, owner, acl) as (
      select 'n', 'schema ' || s.oid::regnamespace::text, s.oid, s.nspowner, s.nspacl from schemas s
      union all
      select case c.relkind when 'S' then 'S' else 'r' end,
          case c.relkind when 'S' then 'sequence ' else 'table ' end || c.oid::regclass::text, s.oid, c.relowner, c.relacl
        from schemas s join pg_class c on c.relnamespace = s.oid
      union all
      select 'f', 'function ' || p.oid::regprocedure::text, s.oid, p.proowner, p.proacl
        from schemas s join pg_proc p on p.pronamespace = s.oid)
    select case a.grantee when 0 then 'public' else a.grantee::regrole::text end as grantee,
        array_agg(format('%s on %s', a.privilege_type, o.name)) as rights
      from objects o, aclexplode(o.acl) a
      where a.grantee <> o.owner
        and case a.grantee when 0 then true else not has_function_privilege(a.grantee, 'pg_promote(boolean, integer)', 'execute') end
        and not (in_use and (a.privilege_type in ('SELECT', 'EXECUTE') or o.type = 'n' and a.privilege_type = 'USAGE'))
        and exists (
          select from pg_default_acl d, aclexplode(d.defaclacl) x
          where d.defaclrole in (select e.owner from objects e) and d.defaclnamespace in (0, o.schema)
            and d.defaclobjtype::text = o.type and x.grantee = a.grantee and x.privilege_type = a.privilege_type)
      group by a.grantee
  loop
    execute (select string_agg(format('revoke %s from %s cascade', r, given.grantee), '; ') from unnest(given.rights) r);
    if in_use then
      raise warning 'role % could change the objects of pgkeeper through default privileges; those rights are revoked', given.grantee
        using hint = 'Review pgkeeper.settings. If that role needs the rights, grant them again.';
    end if;
  end loop;
end
$do$;
