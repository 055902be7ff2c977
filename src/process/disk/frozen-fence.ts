/** Marks a server as fenced whose data directory accepts no write at the moment. */
import { setTimeout as delay } from 'node:timers/promises';
import { killServer } from '../processes.js';
import type { Disk } from './disk.js';

/** The fence waits this long for the data directory. After that, the marks are written later. */
export const markBoundMs = 1000;
const killEveryMs = 250;
const killBoundMs = 1000;

/**
 * Calls `mark` as soon as the data directory accepts writes. A server that a supervisor starts before that has
 * not read the marks, so it is killed. It cannot get far: PostgreSQL first has to write postmaster.pid.
 */
export async function markAfterThaw(disk: Disk, mark: () => void): Promise<void> {
  const kill = () => killServer(disk.dataDirectory, killBoundMs).catch(() => false);
  const thawed = disk.write('data').done.then(() => true);
  do await kill();
  while (!(await Promise.race([thawed, delay(killEveryMs, false)])));
  await kill();
  mark();
  await kill();
}
