/**
 * Logs `pgkeeper run` in to its server as a superuser, whatever the client rules say. If they refuse that, one rule
 * admits the server's user for the time of the login. That user can edit the rules anyway.
 */
import { join } from 'node:path';
import { ConnectionFailure, type Session, withSession } from '../cluster/connection/session.js';
import { editFile } from '../host/machine/marked-block.js';
import { ownerFor, type ServerOwner } from '../host/machine/owner.js';
import { withSuperuser } from '../host/machine/superuser.js';
import { directoryAt, isRunning } from '../host/node/local-server.js';
import { queryRows } from '../postgres/registry/cluster-settings.js';
import { reloadBySignal } from '../process/reload.js';
import { workerLogin } from '../process/worker-login.js';

const map = 'pgkeeper_run_superuser';
const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** Writes the rule for `role`, or with null removes it. */
export async function admitSuperuser(folder: string, owner: ServerOwner, role: string | null): Promise<void> {
  const withLine = (file: string, line: string): void =>
    editFile(join(folder, file), (text) =>
      [...(role === null ? [] : [line]), ...text.split('\n').filter((one) => !one.includes(map))].join('\n'),
    );
  withLine('pg_ident.conf', `${map} ${quoted(owner.name)} ${quoted(role ?? '')}`);
  withLine('pg_hba.conf', `local postgres ${quoted(role ?? '')} peer map=${map}`);
  if (isRunning(folder)) await reloadBySignal(folder);
}

const superuserSql =
  'select rolname as name from pg_roles where rolsuper and rolcanlogin order by oid limit 1';

/** Several tasks may need the rule at once. The last of them removes it. */
let admitted = 0;

/** Hardening may have renamed or disabled the role of initdb. It may also keep the workers' role from asking. */
export async function asSuperuser<T>(
  dataDirectory: string,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const owner = ownerFor(dataDirectory);
  const [found] = await withSession(workerLogin(dataDirectory), ({ client }) =>
    queryRows<{ name: string }>(client, superuserSql),
  ).catch(() => []);
  const username = found?.name ?? owner.name;
  const attempt = (): Promise<T> =>
    withSuperuser(directoryAt(dataDirectory), { owner, username, dbname: 'postgres' }, work);
  return attempt().catch(async (error: unknown) => {
    if (!(error instanceof ConnectionFailure) || error.kind !== 'auth') throw error;
    admitted += 1;
    return admitSuperuser(dataDirectory, owner, username)
      .then(attempt)
      .finally(() => (--admitted === 0 ? admitSuperuser(dataDirectory, owner, null) : undefined));
  });
}
