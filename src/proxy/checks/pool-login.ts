/** Finds a removed or disabled part of the login with which the pools of `proxy-config` look up their clients' passwords. */

import type pg from 'pg';
import { type Finding, problemOf } from '../../cluster/diagnosis/finding.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { visibleSettingSql } from '../../settings/server-source.js';

/** The trial login through a pool does not need the function, and every other client does. */
const causeSql = `select case
    when r.oid is null then 'the role ${poolRole} does not exist'
    when not r.rolcanlogin or r.rolvaliduntil <= now() then 'the role ${poolRole} may not log in'
    when not exists (select from pg_proc p join pg_namespace n on n.oid = p.pronamespace
      where n.nspname = '${poolRole}' and p.proname = 'login' and has_function_privilege(r.oid, p.oid, 'execute'))
      then 'the function ${poolRole}.login is missing, or the role ${poolRole} may not run it'
  end as cause
  from (select) one left join pg_roles r on r.rolname = '${poolRole}'
  where ${visibleSettingSql("'pgbouncer'")} ~ '\\m${poolRole}\\M'`;

export async function poolLoginFindings(client: pg.Client): Promise<readonly Finding[]> {
  const [row] = await queryRows<{ cause: string | null }>(client, causeSql);
  if (!row?.cause) return [];
  const text = `no pool accepts new clients, because the pools cannot look up passwords: ${row.cause}`;
  const fix = 'on a host with a pool, as root: pgkeeper proxy-config --pooler --install';
  return [problemOf('none', null, 'pool login', text, fix)];
}
