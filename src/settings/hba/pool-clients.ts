/** Lists the logins that the pools need for their present clients. An idle client has no session on the server. */

import type pg from 'pg';
import type { ConnectedClient, HbaServer } from '../../postgres/registry/hba.js';
import { readConsoleSettings, show } from '../../postgres/upkeep/pool-console.js';
import {
  isOwnPool,
  poolAuthDatabase,
  poolRole,
  readPoolPassword,
  withPoolPassword,
} from '../../postgres/upkeep/pool-login.js';
import { addressesOfPool } from './known-logins.js';

/** PgBouncer shows a client that has not logged in yet with (nodb). */
const ownDatabases = ['pgbouncer', poolAuthDatabase, '(nodb)'];

/** None on a standby, to which no pool leads. A pool that does not answer has none either. */
export async function poolClients(
  client: pg.Client,
  { hasTls }: HbaServer,
  consoles: readonly string[],
): Promise<readonly ConnectedClient[]> {
  const pools = consoles.filter(isOwnPool);
  if (pools.length === 0 || (await client.query('select where pg_is_in_recovery()')).rows.length > 0)
    return [];
  // `check` reports a damaged login.
  const password = (await readPoolPassword(client).catch(() => null)) ?? null;
  const clientsOf = async (conninfo: string): Promise<readonly ConnectedClient[]> => {
    const login = withPoolPassword(conninfo, password);
    const [rows, settings, addresses] = await Promise.all([
      show<{ user: string; database: string }>(login, 'CLIENTS'),
      readConsoleSettings(login),
      addressesOfPool(conninfo),
    ]);
    const usesTls = hasTls && !/^(disable|allow)$/.test(settings.get('server_tls_sslmode') ?? '');
    const logins = new Map(rows.map((row) => [JSON.stringify([row.user, row.database]), row]));
    return [...logins.values()]
      .filter(({ user, database }) => user !== poolRole && !ownDatabases.includes(database))
      .flatMap(({ user, database }) =>
        addresses.map((address) => ({ user, database, address, hasTls: usesTls, isOfCluster: false })),
      );
  };
  return (await Promise.all(pools.map(clientsOf))).flat();
}
