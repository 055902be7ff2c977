/** Recognises a server as initdb left it. Debian's package creates and starts one on every host. */
import type { DataDirectory } from '../../process/data-directory.js';
import type { ServerOwner } from './owner.js';
import { withSuperuser } from './superuser.js';

/** Objects that users create get an oid of 16384 or more. */
const unusedSql = `select where not pg_is_in_recovery()
  and not exists (select from pg_database where oid >= 16384)
  and not exists (select from pg_roles where oid >= 16384)
  and not exists (select from pg_class where oid >= 16384)
  and not exists (select from pg_proc where oid >= 16384)
  and not exists (select from pg_largeobject_metadata)
  and not exists (select from pg_stat_activity
    where backend_type in ('client backend', 'walsender') and pid <> pg_backend_pid())`;

/** False also if the server cannot be asked. */
export function isUnused(directory: DataDirectory, owner: ServerOwner): Promise<boolean> {
  const login = { owner, username: undefined, dbname: 'postgres' };
  return withSuperuser(
    directory,
    login,
    async ({ client }) => (await client.query(unusedSql)).rows.length > 0,
  ).catch(() => false);
}
