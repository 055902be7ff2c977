/**
 * The SQL objects of the PgBouncers that `proxy-config` sets up. One role looks up the secrets of clients, and is
 * the admin of the console. Its password replicates with the data, so no worker needs a file for it.
 *
 * The objects have a schema of their own, because a superuser must own them. The registry's owner may be any role.
 */

import type pg from 'pg';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../client/connect.js';
import { hideSecretsSql } from '../client/hide-secrets.js';
import { isVerifierOf, scramVerifier } from '../client/new-password.js';
import { learnPoolMethods, withPoolMethods } from './pool-methods.js';

/** Also the name of the schema. */
export const poolRole = 'pgkeeper_pool';

/** A pool's own name for the registry's database. A pool of release 0.5.0 lacks it. */
export const poolAuthDatabase = 'pgkeeper_auth';

export const poolAuthQuery = `select name, secret from ${poolRole}.login($1)`;

const answerMs = 2000;
/** The commit waits for a standby. */
const installMs = 30_000;

/** A superuser or a worker. */
const mayPromoteSql = (role: string): string =>
  `has_function_privilege(${role}, 'pg_catalog.pg_promote(boolean, integer)', 'execute')`;

/** PgBouncer reuses sessions, so the server does not test LOGIN and VALID UNTIL for each client. */
const objectsSql = `
do $$ begin
  if exists (select from pg_namespace n join pg_roles r on r.oid = n.nspowner where n.nspname = '${poolRole}' and not r.rolsuper) then
    raise exception 'the schema ${poolRole} belongs to a role that is no superuser; drop that schema';
  end if;
  if to_regrole('${poolRole}') is null then create role ${poolRole}; end if;
end $$;
create schema if not exists ${poolRole};
create table if not exists ${poolRole}.secret (password text primary key);
create or replace function ${poolRole}.login(wanted text) returns table (name text, secret text)
language sql stable security definer set search_path = pg_catalog, pg_temp as $$
  select r.rolname::text, r.rolpassword from pg_authid r
  where r.rolname::text = wanted and r.rolcanlogin and r.rolpassword is not null
    and coalesce(r.rolvaliduntil > now(), true)
    and not exists (select from pg_authid g where pg_has_role(r.oid, g.oid, 'member')
      and (g.rolreplication or ${mayPromoteSql('g.oid')}
        or g.rolname in ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files')))
$$;
create or replace function ${poolRole}.password() returns text
language sql stable security definer set search_path = pg_catalog, pg_temp as $$
  select password from ${poolRole}.secret where ${mayPromoteSql('session_user')}
$$;
do $$
declare grantee text;
begin
  -- ALTER DEFAULT PRIVILEGES may have given the new objects to any role.
  for grantee in select 'public' union select a.grantee::regrole::text from pg_default_acl d, aclexplode(d.defaclacl) a where a.grantee <> 0 and a.grantee::regrole::text <> quote_ident(current_user) loop
    execute format('revoke all on schema ${poolRole} from %1$s; revoke all on ${poolRole}.secret from %1$s;
      revoke all on function ${poolRole}.login(text) from %1$s', grantee);
  end loop;
  execute format('grant connect on database %I to ${poolRole}', current_database());
end $$;
grant usage on schema ${poolRole} to public;
grant execute on function ${poolRole}.password() to public;
grant execute on function ${poolRole}.login(text) to ${poolRole};
comment on schema ${poolRole} is 'The login of the PgBouncers of pgkeeper proxy-config.';
delete from ${poolRole}.secret`;

/** Needs a superuser's session on the master, in the registry's database. It can be repeated. */
export async function installPoolLogin(client: pg.Client, password: string): Promise<void> {
  const run = (sql: string, ...values: readonly string[]): Promise<unknown> =>
    queryWithTimeout(client, sql, values, installMs);
  await run(hideSecretsSql);
  await run('begin; set local search_path = pg_catalog, pg_temp');
  try {
    await run(objectsSql);
    await run(`insert into ${poolRole}.secret values ($1)`, password);
    await run(`alter role ${poolRole} login valid until 'infinity' password '${scramVerifier(password)}'`);
    await run('commit');
  } catch (error) {
    await run('rollback').catch(() => undefined);
    throw error;
  }
}

/** Undefined if the objects are not installed. Null if this role may not read the password. */
export async function readPoolPassword(client: pg.Client): Promise<string | null | undefined> {
  await learnPoolMethods(client, answerMs);
  // Another role could make a function of that name, which would then run with the caller's rights.
  const isInstalledSql = `select from pg_proc p join pg_namespace n on n.oid = p.pronamespace join pg_roles r on r.oid = n.nspowner
    where n.nspname = '${poolRole}' and p.proname = 'password' and r.rolsuper and to_regrole('${poolRole}') is not null`;
  if ((await queryWithTimeout(client, isInstalledSql, [], answerMs)).rows.length === 0) return undefined;
  const { rows } = await queryWithTimeout(client, `select ${poolRole}.password()`, [], answerMs);
  return (rows[0] as { password: string | null }).password;
}

/** Whether the role and its objects still work. Null unless a superuser asks. */
export async function isPoolLoginIntact(client: pg.Client): Promise<boolean | null> {
  const rowsOf = async (sql: string): Promise<readonly Record<string, string>[]> =>
    (await queryWithTimeout(client, sql, [], answerMs)).rows;
  if ((await rowsOf(`select where current_setting('is_superuser')::boolean`)).length === 0) return null;
  const password = await readPoolPassword(client).catch(() => null);
  if (!password) return false;
  const [row] = await rowsOf(`select rolpassword from pg_authid where rolname = '${poolRole}' and rolcanlogin
    and coalesce(rolvaliduntil > now(), true) and has_database_privilege(oid, current_database(), 'connect')
    and has_schema_privilege('public', '${poolRole}', 'usage') and has_function_privilege('public', '${poolRole}.password()', 'execute')
    and has_function_privilege(oid, to_regprocedure('${poolRole}.login(text)'), 'execute')`);
  const stored = row?.['rolpassword'] ?? '';
  return isVerifierOf(stored, password);
}

/** Reads the password in a session of its own. Rejects if the objects are not installed. */
export async function fetchPoolPassword(conninfo: string): Promise<string | null> {
  const options = { applicationName: 'pgkeeper pools', connectTimeoutMs: answerMs };
  const password = await withClient(conninfo, options, readPoolPassword);
  if (password === undefined) throw new Error(`the schema ${poolRole} is missing`);
  return password;
}

export const poolLoginRemoval = `DROP SCHEMA ${poolRole} CASCADE; DROP OWNED BY ${poolRole}; DROP ROLE ${poolRole};`;

/** True for the console of a pool of `proxy-config`. */
export function isOwnPool(conninfo: string): boolean {
  return keywordOf(conninfo, 'user') === poolRole;
}

export function withPoolPassword(conninfo: string, password: string | null): string {
  return password !== null && isOwnPool(conninfo)
    ? withKeywords(withPoolMethods(conninfo), { password })
    : conninfo;
}

/** The entry of pg_keeper.pgbouncer for a pool of `pgkeeper run-pool`. */
export function poolConsole({ host, port }: { readonly host: string; readonly port: number }): string {
  return `host=${host} port=${port} user=${poolRole}`;
}
