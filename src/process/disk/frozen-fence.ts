/** Fences a server whose data directory accepts no writes at the moment. */
import { setTimeout as delay } from 'node:timers/promises';
import { killServer } from '../kill.js';
import type { Disk } from './disk.js';

/** How long fencing waits for the data directory. After that, the fence files are written later. */
export const markTimeoutMs = 1000;
const killEveryMs = 250;
const killTimeoutMs = 1000;

/**
 * Calls `mark` as soon as the data directory accepts writes. A server that a supervisor starts before that
 * has not read the fence files, so it is killed. It cannot get far: PostgreSQL first has to write
 * postmaster.pid.
 */
export async function markAfterThaw(disk: Disk, mark: () => void): Promise<void> {
  const kill = () => killServer(disk.dataDirectory, killTimeoutMs).catch(() => false);
  const thawed = disk.write('data').done.then(() => true);
  do await kill();
  while (!(await Promise.race([thawed, delay(killEveryMs, false)])));
  await kill();
  mark();
  await kill();
}
