/** Reads from the running server as a superuser. psql runs as the server's user, which peer authentication needs. */
import { join } from 'node:path';
import { withoutLimits } from '../../postgres/client/session-settings.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { runAt, type Workspace } from './private-server.js';
import type { Login } from './superuser-login.js';

const timeoutMs = 600_000;
const options = withoutLimits(
  '-c search_path=pg_catalog,pg_temp -c standard_conforming_strings=on -c jit=off',
);

/** `sql` returns one JSON value. The result is null if no login works. */
export async function queryAsSuperuser<T>(
  place: Workspace,
  logins: readonly Login[],
  { database, sql }: { readonly database: string; readonly sql: string },
): Promise<T | null> {
  const file = join(place.folder, 'answer.json');
  for (const login of logins) {
    const environment = { ...login, PGDATABASE: database, PGOPTIONS: options, PGCLIENTENCODING: 'UTF8' };
    const args = ['-XAtw', '-o', file, '-c', sql];
    const { ok } = await runAt({ ...place, environment }, join(place.newBin, 'psql'), args, {
      timeoutMs,
    });
    if (ok) return JSON.parse(readFileOrEmpty(file)) as T;
  }
  return null;
}
