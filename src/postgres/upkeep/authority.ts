/**
 * Keeps the cluster's certificate authority in the registry's database, so that it reaches every node and every backup.
 * The server's module hides the table from pg_read_all_data. The schema is apart from that of the pools, because
 * it outlives them.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { hideSecretsSql } from '../client/hide-secrets.js';
import { poolRole } from './pool-login.js';

/** Both in PEM format. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

const schema = 'pgkeeper_tls';
const answerMs = 2000;
/** The commit waits for a standby. */
const installMs = 30_000;

export const authorityRemoval = `DROP SCHEMA IF EXISTS ${schema} CASCADE;`;

const objectsSql = (poolsSign: boolean): string => `
do $$ begin
  if exists (select from pg_namespace n join pg_roles r on r.oid = n.nspowner where n.nspname = '${schema}' and not r.rolsuper) then
    raise exception 'the schema ${schema} belongs to a role that is no superuser; drop that schema';
  end if;
end $$;
create schema if not exists ${schema};
create table if not exists ${schema}.authority (
  is_only boolean primary key default true check (is_only), certificate text not null, key text not null);
alter table ${schema}.authority alter key set statistics 0;
create or replace function pgkeeper_tls.facts(out certificate text, out key text, out requires_tls boolean)
language sql stable security definer set search_path = pg_catalog, pg_temp as $$
  select (select certificate from ${schema}.authority),
    (select key from ${schema}.authority where ${poolsSign ? `session_user = '${poolRole}' or` : ''}
      has_function_privilege(session_user, 'pg_catalog.pg_promote(boolean, integer)', 'execute')),
    (select exists (select from pg_hba_file_rules where database <> '{replication}' and not user_name <@ '{pgkeeper,${poolRole}}'
      and type = case auth_method when 'reject' then 'hostnossl' else 'hostssl' end) where session_user = '${poolRole}')
$$;
do $$
declare grantee text;
begin
  -- ALTER DEFAULT PRIVILEGES may have given the new objects to any role.
  for grantee in select 'public' union select a.grantee::regrole::text from pg_default_acl d, aclexplode(d.defaclacl) a where a.grantee <> 0 and a.grantee::regrole::text <> quote_ident(current_user) loop
    execute format('revoke all on schema ${schema} from %1$s; revoke all on ${schema}.authority from %1$s', grantee);
  end loop;
end $$;
grant usage on schema ${schema} to public;
grant execute on function ${schema}.facts() to public;
comment on schema ${schema} is 'The certificate authority of pgkeeper.'`;

/**
 * Needs a superuser's session on the master. A stored authority stays. The given one is not stored if
 * pg_read_all_data could read it. With `poolsSign`, the pools' role gets the key, because a pool in a container has no
 * other login.
 */
export async function installAuthority(
  client: pg.Client,
  authority: KeyPair | null,
  poolsSign: boolean,
): Promise<void> {
  const run = (sql: string, ...values: readonly string[]): Promise<{ readonly rows: readonly unknown[] }> =>
    queryWithTimeout(client, sql, values, installMs);
  await run(hideSecretsSql);
  await run('begin; set local search_path = pg_catalog, pg_temp');
  try {
    await run(objectsSql(poolsSign));
    if (authority !== null) {
      await run('savepoint without_key');
      const sql = `insert into ${schema}.authority (certificate, key) values ($1, $2) on conflict do nothing`;
      await run(sql, authority.certificate, authority.key);
      await run('set local role pg_read_all_data');
      if ((await run(`select from ${schema}.authority`)).rows.length > 0)
        await run('rollback to without_key');
    }
    await run('commit');
  } catch (error) {
    await run('rollback').catch(() => undefined);
    throw error;
  }
}

export interface TlsFacts {
  /** Null if the cluster has no authority. */
  readonly certificate: string | null;
  /** Null too if this role may not read the key. */
  readonly authority: KeyPair | null;
  /** A rule asks applications for TLS. Only the pools' role learns that. */
  readonly requiresTls: boolean;
}

/** Null if the objects are not installed. */
export async function readTlsFacts(client: pg.Client): Promise<TlsFacts | null> {
  // Another role could make a function of that name, which would then run with the caller's rights.
  const isInstalledSql = `select from pg_proc p join pg_namespace n on n.oid = p.pronamespace join pg_roles r on r.oid = n.nspowner
    where n.nspname = '${schema}' and p.proname = 'facts' and r.rolsuper`;
  if ((await queryWithTimeout(client, isInstalledSql, [], answerMs)).rows.length === 0) return null;
  const { rows } = await queryWithTimeout(client, `select * from ${schema}.facts()`, [], answerMs);
  type Row = { certificate: string | null; key: string | null; requires_tls: boolean | null };
  const { certificate, key, requires_tls } = rows[0] as Row;
  const authority = certificate === null || key === null ? null : { certificate, key };
  return { certificate, authority, requiresTls: requires_tls === true };
}
