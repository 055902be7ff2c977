/** Decides whether `init --pooler` may admit every role from the nodes' networks. A server in use keeps its rules. */

import { workerRole } from '../../host/machine/password.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { isUnused } from '../../host/machine/unused-server.js';
import { isRunning } from '../../host/node/local-server.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { consolesSetting } from '../../settings/pgbouncer.js';

/** Once a pool is registered, the rules are the operator's. */
const onlyOursSql = `select where to_regnamespace('pgkeeper') is not null
  and coalesce(current_setting($2, true), '') = ''
  and not exists (select from pg_database where oid >= 16384)
  and not exists (select from pg_roles where oid >= 16384 and rolname::text <> all($1::text[]))
  and not exists (select from pg_class where oid >= 16384 and relname <> 'dblink_pkey_results'
    and relnamespace::regnamespace::text !~ '^(pgkeeper(_|$)|pg_toast$)')
  and not exists (select from pg_proc where oid >= 16384 and probin is distinct from '$libdir/dblink'
    and pronamespace::regnamespace::text !~ '^pgkeeper(_|$)')
  and not exists (select from pg_largeobject_metadata)`;

/** True for a new or unused server, also after an interrupted `init`. `directory` is null for a new one. */
export async function hasNoClients(directory: DataDirectory | null, login: Login): Promise<boolean> {
  if (directory === null) return true;
  if (!isRunning(directory.path)) return false;
  if (await isUnused(directory, login.owner)) return true;
  return withSuperuser(directory, login, async ({ client }) => {
    return (await client.query(onlyOursSql, [[workerRole, poolRole], consolesSetting])).rows.length > 0;
  });
}
