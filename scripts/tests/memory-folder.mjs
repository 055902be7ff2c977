// Keeps the data of test servers in memory, if there is room. A busy disk can stall the machine for longer
// than the short leases of test clusters, which causes an unexpected failover.
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { freemem } from 'node:os';
import { join } from 'node:path';

const memory = '/dev/shm';
const neededBytes = 8 * 2 ** 30;

/** Whether programs in this folder can be executed. Some tests write programs there. */
function runsPrograms(folder) {
  const probe = join(folder, 'probe');
  writeFileSync(probe, '#!/bin/sh\n', { mode: 0o755 });
  const { status } = spawnSync(probe);
  rmSync(probe);
  return status === 0;
}

/** Sets TMPDIR for all later child processes, unless it is already set. Removes the folder on exit. */
export function keepServersInMemory() {
  if (process.env.TMPDIR !== undefined || !existsSync(memory)) return;
  const { bavail, bsize } = statfsSync(memory);
  if (Math.min(bavail * bsize, freemem()) < neededBytes) return;
  const folder = mkdtempSync(join(memory, 'pgkeeper-tests-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  // Servers run as another user.
  chmodSync(folder, 0o1777);
  if (runsPrograms(folder)) process.env.TMPDIR = folder;
}
