/**
 * Checks that the worker can see its server's processes. The worker must kill them before another node
 * becomes master. If it could not see them, it would mistake a running server for a dead one.
 */
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { findServerProcess } from '../../process/processes.js';

const timeoutMs = 2000;

export const whyUnseen = 'the processes of this server cannot be seen from here';
export const howToSee =
  'Run the worker on the host of its server, as the same user, in the same PID and user namespace: no PrivateUsers= in its unit, and no separate container unless it shares the PID namespace.';

/** Is the backend of this session visible in the local process list? */
export async function isSeen(client: pg.Client, dataDirectory: string): Promise<boolean> {
  const { rows } = await queryWithTimeout(client, 'select pg_backend_pid() as pid', [], timeoutMs);
  const { pid } = rows[0] as { readonly pid: number };
  if (findServerProcess(dataDirectory, pid) !== null) return true;
  // Throws if that process is missing only because the server has been stopped meanwhile.
  await queryWithTimeout(client, 'select', [], timeoutMs);
  return false;
}

/**
 * The same check for a server that was down when its worker started. Returns true if the check fails to run.
 */
export function seesServer(ownConninfo: string, dataDirectory: string): Promise<boolean> {
  const options = { applicationName: 'pgkeeper settings', connectTimeoutMs: timeoutMs };
  return withClient(ownConninfo, options, (client) => isSeen(client, dataDirectory)).catch(() => true);
}
