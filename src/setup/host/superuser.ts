/** Sessions of a superuser on the local server, for `init` and `uninstall`. */
import type pg from 'pg';
import {
  ConnectionFailure,
  connect,
  connectTimeoutMs,
  type Session,
} from '../../cluster/connection/session.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { clientConfigOf } from '../../postgres/client/connect.js';
import type { MigrationOptions } from '../../postgres/registry/migrations.js';
import { withRightsOfAsync } from '../../process/change-user.js';
import { type DataDirectory, localConninfo } from '../../process/data-directory.js';
import { refused } from '../../terminal/exit-codes.js';
import type { ServerOwner } from './owner.js';

export interface Login {
  readonly owner: ServerOwner;
  readonly username: string | undefined;
  readonly dbname: string;
}

/** Commits must not wait for standbys, which may be down. No statement is logged. */
const sessionSql = `set synchronous_commit = local; set log_statement = none; set log_min_duration_statement = -1;
  set log_min_error_statement = panic; set lock_timeout = '30s'`;

/** Tries the role that is named like the owner, and then postgres. */
async function open(directory: DataDirectory, { owner, username, dbname }: Login): Promise<Session> {
  const given = username ?? process.env['PGUSER'];
  const as = (user: string): Promise<Session> =>
    withRightsOfAsync(owner, () => connect(withKeywords(localConninfo(directory), { user, dbname })));
  if (given) return as(given);
  return as(owner.name).catch((error: unknown) => as('postgres').catch(() => Promise.reject(error)));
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
    connection: await withRightsOfAsync(owner, () => clientConfigOf(conninfo, options)),
    connecting: (attempt) => withRightsOfAsync(owner, attempt),
  };
}
