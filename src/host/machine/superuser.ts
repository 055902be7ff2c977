/** Sessions of a superuser on the local server, for `init` and `uninstall`. */

import type pg from 'pg';
import {
  ConnectionFailure,
  connect,
  connectTimeoutMs,
  type Session,
} from '../../cluster/connection/session.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { resolveClientConfig } from '../../postgres/client/connect.js';
import { hideSecretsSql } from '../../postgres/client/hide-secrets.js';
import type { MigrationOptions } from '../../postgres/registry/migrations.js';
import { withRightsOfAsync } from '../../process/change-user.js';
import { type DataDirectory, localConninfo } from '../../process/data-directory.js';
import { readPidFile } from '../../process/pid-file.js';
import { refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import type { ServerOwner } from './owner.js';

export interface Login {
  readonly owner: ServerOwner;
  readonly username: string | undefined;
  readonly dbname: string;
  /** The user and the password of a last attempt. */
  readonly fallback?: Readonly<Record<string, string>> | undefined;
}

/** Commits must not wait for standbys, which may be down. */
const sessionSql = `set synchronous_commit = local; ${hideSecretsSql}; set lock_timeout = '30s'`;

/** Tries the role that is named like the owner, and then postgres. Uses TCP if no rule admits them at the socket. */
async function open(
  directory: DataDirectory,
  { owner, username, dbname, fallback }: Login,
): Promise<Session> {
  const given = username ?? process.env['PGUSER'];
  const logins = [
    ...(given ? [given] : [owner.name, 'postgres']).map((user) => ({ user })),
    ...(fallback ? [fallback] : []),
  ];
  const errors: unknown[] = [];
  for (const place of [{}, ...tcpAddresses(directory)]) {
    for (const login of logins) {
      const conninfo = withKeywords(localConninfo(directory), { ...place, ...login, dbname });
      const session = await withRightsOfAsync(owner, () => connect(conninfo)).catch((error: unknown) => {
        errors.push(error);
        return null;
      });
      if (session !== null) return session;
    }
    if (fallback === undefined && !messageOf(errors[0]).includes('pg_hba.conf')) break;
  }
  throw errors[0];
}

/** postmaster.pid names the first address at which this server listens. Any other could lead to another server. */
function tcpAddresses({ path }: DataDirectory): readonly { readonly host: string }[] {
  const host = readPidFile(path).listenAddress;
  if (host === '') return [];
  return [{ host: host === '::' ? '::1' : ['*', '0.0.0.0'].includes(host) ? '127.0.0.1' : host }];
}

export async function withSuperuser<T>(
  directory: DataDirectory,
  login: Login,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const session = await open(directory, login).catch((error: unknown) => {
    if (!(error instanceof ConnectionFailure) || error.kind !== 'auth') throw error;
    throw new ConnectionFailure(error.kind, error.message, [
      'Name a superuser with -U. If it needs a password, put that into PGPASSWORD.',
    ]);
  });
  try {
    await refuseOrdinaryRole(session.client);
    await session.client.query(sessionSql);
    return await work(session);
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

async function refuseOrdinaryRole(client: pg.Client): Promise<void> {
  const { rows } = await client.query<{ role: string }>(
    "select current_user as role where current_setting('is_superuser') = 'off'",
  );
  if (rows[0] !== undefined)
    throw refused(`the role ${rows[0].role} is not a superuser`, ['Name one with -U.']);
}

/** Lets a migration connect as this session did. */
export async function migrationAs(owner: ServerOwner, { conninfo }: Session): Promise<MigrationOptions> {
  const options = { applicationName: 'pgkeeper migrate', connectTimeoutMs: connectTimeoutMs(conninfo) };
  return {
    connection: await withRightsOfAsync(owner, () => resolveClientConfig(conninfo, options)),
    connecting: (attempt) => withRightsOfAsync(owner, attempt),
  };
}
