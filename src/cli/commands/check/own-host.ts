/** Is the server that `check` asks on this very host, where its files and processes can be looked at? */
import { join } from 'node:path';
import { textOf } from '../../../process/text-of.js';
import type { Session } from '../../connection/session.js';

/** Between the two marks of one start: the server's files and its first process. */
const startSpreadS = 10;

/**
 * The process id of its postmaster, null where it is elsewhere or this user may not know. The path may exist on this host while
 * the server asked is on another: the time of its start tells them apart.
 */
export async function postmasterHere({ client }: Session, dataDirectory: string): Promise<number | null> {
  const [pid = '', , started = ''] = textOf(join(dataDirectory, 'postmaster.pid')).split('\n');
  if (started === '') return null;
  try {
    const { rows } = await client.query<{ started: string }>(
      'select extract(epoch from pg_postmaster_start_time())::bigint as started',
    );
    return Math.abs(Number(rows[0]?.started) - Number(started)) <= startSpreadS ? Number(pid) : null;
  } catch {
    return null;
  }
}
