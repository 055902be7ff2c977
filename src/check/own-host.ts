/** Finds out whether the checked server runs on this host, where `check` can see its files and processes. */

import type { Session } from '../cluster/connection/session.js';
import { readPidFile } from '../process/pid-file.js';

/** How far the start time in postmaster.pid may differ from pg_postmaster_start_time(). */
const startSpreadS = 10;

/**
 * The postmaster's pid, or null if the server is on another host or this user cannot find out. The same path
 * may exist on both hosts, so the start times are compared.
 */
export async function postmasterHere({ client }: Session, dataDirectory: string): Promise<number | null> {
  const { pid, startedAt } = readPidFile(dataDirectory);
  if (startedAt === '') return null;
  try {
    const { rows } = await client.query<{ started: string }>(
      'select extract(epoch from pg_postmaster_start_time())::bigint as started',
    );
    return Math.abs(Number(rows[0]?.started) - Number(startedAt)) <= startSpreadS ? pid : null;
  } catch {
    return null;
  }
}
