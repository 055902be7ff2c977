/** Finds the roles, other than superusers and the workers' role, that can change the tables that steer the workers. */
import type pg from 'pg';
import { majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';

export interface Writer {
  readonly role: string;
  /** Without the schema. cluster_state also stands for the tables whose changes are copied into it. */
  readonly tables: readonly string[];
  /**
   * grant: by a grant or as an owner, also through another role.
   * no-guard: by pg_write_all_data or PUBLIC, because the table's trigger is missing or disabled.
   * skips-triggers: by the same rights, with session_replication_role = replica.
   */
  readonly way: 'grant' | 'no-guard' | 'skips-triggers';
}

const timeoutMs = 5000;

/**
 * `g` is a role whose rights `r` has or can take by SET ROLE. Whoever can create a trigger on a table, or a function in the
 * schema, can make a worker write for it. A grant on pg_promote identifies a role of deploy/grants.sql.
 */
const writersSql = (maySkipTriggers: string): string => `
with tables as (
  select c.oid, c.relname, c.relowner, c.relacl, n.oid as schema,
    case when c.relname = 'cluster_state' then '{UPDATE}' else '{INSERT,UPDATE,DELETE,TRUNCATE}' end::text[] as rights,
    exists (select from pg_proc p where p.pronamespace = n.oid and p.proname = 'require_grant') and exists (
      select from pg_trigger t where t.tgrelid = c.oid
        and (t.tgname = 'guard' and t.tgenabled = 'A' or t.tgname = 'forward' and t.tgenabled in ('O', 'A'))) as is_guarded
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where n.nspname = 'pgkeeper' and c.relname in ('settings', 'settings_trial', 'hba', 'upgrade', 'cluster_state')),
able as materialized (
  select g.oid, t.relname, t.is_guarded,
    pg_has_role(g.oid, t.relowner, 'usage') or has_table_privilege(g.oid, t.oid, 'trigger')
      or has_schema_privilege(g.oid, t.schema, 'create') or exists (
        select from (select t.relacl union all select attacl from pg_attribute where attrelid = t.oid) l (acl), aclexplode(l.acl) a
        where a.privilege_type = any (t.rights) and case when a.grantee <> 0 then pg_has_role(g.oid, a.grantee, 'usage') end) as is_granted
  from tables t, pg_roles g
  where has_schema_privilege(g.oid, t.schema, 'usage') and (has_schema_privilege(g.oid, t.schema, 'create')
    or has_table_privilege(g.oid, t.oid, array_to_string(t.rights || '{TRIGGER}'::text[], ','))
    or has_any_column_privilege(g.oid, t.oid, 'insert, update'))),
ways as (
  select r.rolname, g.relname, case
    when bool_or(g.is_granted) then 'grant'
    when not g.is_guarded then 'no-guard'
    when g.relname = 'cluster_state' and (${maySkipTriggers} or exists (
      select from pg_db_role_setting s, unnest(s.setconfig) v
      where s.setrole in (0, r.oid) and lower(v) = 'session_replication_role=replica'
        and s.setdatabase in (0, (select d.oid from pg_database d where d.datname = current_database())))) then 'skips-triggers' end as way
  from pg_roles r join able g on pg_has_role(r.oid, g.oid, 'member')
  where not r.rolsuper and r.rolname !~ '^pg_' and not exists (
    select from pg_proc p, aclexplode(p.proacl) a where p.oid = 'pg_promote(boolean,integer)'::regprocedure and a.grantee = r.oid and r.rolreplication)
  group by r.oid, r.rolname, g.relname, g.is_guarded)
select rolname as role, array_agg(relname::text order by relname) as tables, way from ways
where way is not null group by rolname, way order by rolname, way`;

/** Reads only catalogs that every role may read. */
export async function pollWriters(client: pg.Client, versionNum: number): Promise<readonly Writer[]> {
  const maySkipTriggers =
    majorOfNumber(versionNum) < since.parameterPrivileges
      ? 'false'
      : `exists (select from pg_parameter_acl p, aclexplode(p.paracl) a where p.parname = 'session_replication_role'
          and a.privilege_type = 'SET' and case a.grantee when 0 then true else pg_has_role(r.oid, a.grantee, 'member') end)`;
  const result = await queryWithTimeout(client, writersSql(maySkipTriggers), [], timeoutMs);
  return result.rows as Writer[];
}
