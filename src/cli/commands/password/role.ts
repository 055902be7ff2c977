/** Reads and sets the password of the workers' role on the local master. */
import pg from 'pg';
import { ownerFor } from '../../../host/machine/owner.js';
import { withSuperuser } from '../../../host/machine/superuser.js';
import { directoryAt } from '../../../host/node/local-server.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { scramVerifier } from '../../../postgres/client/new-password.js';
import { tryLogin } from '../../../process/password-change.js';
import { CommandFailure, exitCodes, refused } from '../../../terminal/exit-codes.js';
import { messageOf } from '../../../text/error-text.js';

export interface Local {
  readonly place: string;
  /** The worker's login to the local server. */
  readonly login: string;
  readonly role: string;
  readonly passfile: string;
  /** The one in the file's line for all servers. */
  readonly password: string;
}

export const repeatHint =
  'When pgkeeper status shows a master and an open password change, run pgkeeper password apply on that master again.';

/** Before PostgreSQL 16, only a superuser may alter a role with REPLICATION. */
export function onMaster<T>(
  { place, login }: Local,
  username: string | undefined,
  work: (superuser: pg.Client) => Promise<T>,
): Promise<T> {
  const directory = directoryAt(place);
  const superuser = { owner: ownerFor(directory.path), username, dbname: parseTarget(login).database };
  return withSuperuser(directory, superuser, async ({ client }) => {
    if ((await client.query('select where pg_is_in_recovery()')).rows.length > 0)
      throw refused('this server is a standby', [
        'Run this on the master. If there is none, give the password that the role has now to pgkeeper password prepare, on every host.',
      ]);
    return work(client);
  });
}

/** Empty if the role has no password. */
export async function readVerifier(superuser: pg.Client, role: string): Promise<string> {
  const sql = 'select rolpassword from pg_authid where rolname = $1';
  return (await superuser.query<{ rolpassword: string | null }>(sql, [role])).rows[0]?.rolpassword ?? '';
}

export async function writeVerifier(superuser: pg.Client, role: string, verifier: string): Promise<void> {
  await superuser.query(`alter role ${pg.escapeIdentifier(role)} password ${pg.escapeLiteral(verifier)}`);
}

/**
 * `logins` lead to this master. Only a rejection of the password rolls back. After any other failure the workers may
 * have finished the change, and the old password would lock them out.
 */
export async function changePassword(
  superuser: pg.Client,
  role: string,
  password: string,
  logins: readonly string[],
): Promise<void> {
  const write = (verifier: string): Promise<void> =>
    writeVerifier(superuser, role, verifier).catch((error: unknown) => {
      const text = `ALTER ROLE has failed, and the role ${role} may have either password: ${messageOf(error)}`;
      throw new CommandFailure(exitCodes.failed, text, ['The workers accept both.', repeatHint]);
    });
  const before = await readVerifier(superuser, role);
  await write(scramVerifier(password));
  if (!(await Promise.all(logins.map((login) => tryLogin(login, password)))).includes(false)) return;
  await write(before);
  throw new CommandFailure(
    exitCodes.cannotConnect,
    `the master rejects the new password, so the role ${role} has the old one again`,
    [
      "The server's log has the reason. Prepare another password on every host, or the present one to cancel the change.",
    ],
  );
}
