/** The steps of fencing that write to the data directory, done so that a frozen disk blocks no thread. */
import { setTimeout as delay } from 'node:timers/promises';
import { killServer } from '../processes.js';
import { runShell } from '../run-command.js';
import type { Disk } from './disk.js';

/** The fence waits this long for the data directory. After that, the marks are written later. */
export const markBoundMs = 1000;
const signalBoundMs = 100;
const killEveryMs = 250;
const killBoundMs = 1000;

/**
 * Creates standby.signal in a child process. On a frozen disk the child outlives the worker, and creates the
 * file at the moment of the thaw. False if the child failed; true if it succeeded or is still waiting.
 */
export function requestStandbySignal({ dataDirectory }: Disk): Promise<boolean> {
  // An existing file may be the named pipe of a rewind, and opening that would never end.
  const command = 'umask 077; test -e standby.signal || : >> standby.signal';
  const created = async () =>
    (await runShell(command, { deadlineMs: null, asOwnerOf: dataDirectory, cwd: dataDirectory })).ok;
  return Promise.race([created().catch(() => false), delay(signalBoundMs, true, { ref: false })]);
}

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
