/** How a program of PostgreSQL can log in to the local server as a superuser, without asking anybody. */

import type pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { resolveKeywords } from '../../postgres/client/connection-parameters.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { localConninfo, readDataDirectory } from '../../process/data-directory.js';

/** The PG* variables of a login. */
export type Login = Readonly<Record<string, string>>;

/** How libpq reports that the server has refused a login. */
export const refusedLogin =
  /connection to server .* failed: .*(password|authentication failed|pg_hba\.conf|not permitted to log in)/;

const rolesSql = `select rolname as name, rolname = current_user as "isWorkers" from pg_roles
  where oid = 10 or rolname = current_user and rolsuper order by oid`;

/**
 * The first login is that of the role that initdb has made. It relies on peer authentication or on the password
 * file of the server's user. The workers' role follows if it is a superuser.
 */
export async function loginsOfSuperusers(
  client: pg.Client,
  ownConninfo: string,
  dataDirectory: string,
): Promise<readonly Login[]> {
  const directory = readDataDirectory(dataDirectory);
  const local = localConninfo(directory);
  const socket = { PGHOST: keywordOf(local, 'host') ?? '', PGPORT: keywordOf(local, 'port') ?? '' };
  const keywords = resolveKeywords(ownConninfo);
  const { host, port } = parseTarget(ownConninfo);
  const secrets = Object.entries({
    PGPASSWORD: keywords.get('password'),
    PGPASSFILE: keywords.get('passfile'),
  });
  const workers = {
    PGHOST: host,
    PGPORT: String(port),
    ...Object.fromEntries(secrets.flatMap(([name, value]) => (value ? [[name, value]] : []))),
  };
  const roles = await queryRows<{ name: string; isWorkers: boolean }>(client, rolesSql);
  return roles.map(({ name, isWorkers }) => ({ ...(isWorkers ? workers : socket), PGUSER: name }));
}
