/**
 * Cleans up after a test cluster: kills its remaining processes and frees their shared memory. Processes are
 * matched by the test folder, whose name is unique, so no unrelated process is killed.
 */

import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { readPidFile } from '../process/pid-file.js';

function pidsIn(folder: string): readonly number[] {
  if (process.platform !== 'linux') return [];
  return readdirSync('/proc').flatMap((entry) => {
    const pid = Number(entry);
    if (!Number.isInteger(pid) || pid === process.pid) return [];
    try {
      const state = /\) (\S)/.exec(readFileSync(`/proc/${entry}/stat`, 'utf8'))?.[1];
      if (state === 'Z' || state === 'X') return [];
      const isInside =
        readlinkSync(`/proc/${entry}/cwd`).startsWith(folder) ||
        readFileSync(`/proc/${entry}/cmdline`, 'utf8').includes(`${folder}/`) ||
        // A guard replaces its command line with a title, so look at the environment too.
        readFileSync(`/proc/${entry}/environ`, 'utf8').includes(`TESTBED_NODE=${folder}/`);
      return isInside ? [pid] : [];
    } catch {
      return [];
    }
  });
}

/**
 * Sends SIGKILL until no process is left or `timeoutMs` has passed. Every process that a scan finds is signalled,
 * however long the scan took. Synchronous, because signal handlers call it.
 */
export function killProcessesIn(folder: string, timeoutMs = 3000): void {
  const deadline = performance.now() + timeoutMs;
  for (let left = pidsIn(folder); left.length > 0; left = pidsIn(folder)) {
    for (const pid of left) {
      try {
        process.kill(pid, 'SIGKILL');
      } catch {
        // The process has already exited.
      }
    }
    if (performance.now() >= deadline) return;
  }
}

/** Columns: key, id, permissions, size, creator, last user, attached. */
const segmentTable = '/proc/sysvipc/shm';

/**
 * Removes the System V segment of a killed server. Call it before deleting the data directory. Only the next
 * server in that directory would free the segment, and a system has only 4096. Does nothing if another server
 * now uses the id, or if the system does not list its segments.
 */
export function releaseMemory(dataDirectory: string): void {
  if (!existsSync(segmentTable)) return;
  const words = (line: string | undefined) => (line ?? '').trim().split(/\s+/);
  const [key, id] = words(readPidFile(dataDirectory).sharedMemory);
  if (key === undefined || id === undefined) return;
  const rows = readFileSync(segmentTable, 'utf8').split('\n').map(words);
  const isLeft = rows.some((row) => row[0] === key && row[1] === id && row[6] === '0');
  if (isLeft) spawnSync('ipcrm', ['-m', id]);
}
