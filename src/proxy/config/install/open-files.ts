/** Sees to it that PgBouncer may open as many files as its limits need, now and after its next start. */

import { succeedsAs } from '../../../host/machine/owner.js';
import { openFileLimitOf } from '../../../process/open-files.js';
import { poolService } from '../../../process/systemd/proxy-units.js';
import { refused } from '../../../terminal/exit-codes.js';
import type { PoolProgram } from './prepare.js';
import { readUnit } from './units.js';

/** A new drop-in reaches only the next process, and a restart would disconnect the clients. */
export function raiseOpenFiles({ unit: { pid }, user }: PoolProgram): void {
  const limit = pid === null ? null : openFileLimitOf(pid);
  if (limit === null) return;
  const args = [`--pid=${pid}`, `--nofile=${limit.hard}:`];
  // In a container, root may lack the right to change another user's process.
  if (!succeedsAs(user, 'prlimit', args)) succeedsAs({ name: 'root', uid: 0, gid: 0 }, 'prlimit', args);
}

const orLower = 'Or give a lower --set max_client_conn.';

export async function refuseUnitWithFewFiles({ openFiles }: PoolProgram): Promise<void> {
  const { openFileLimit } = await readUnit(poolService);
  if (openFileLimit !== null && openFileLimit < openFiles)
    throw refused(
      `PgBouncer needs ${openFiles} open files for its clients and sessions, but its unit has LimitNOFILE=${openFileLimit}`,
      [`Raise LimitNOFILE with: systemctl edit ${poolService.name}`, orLower],
    );
}

/** systemd silently gives a lower limit if it cannot give that of the unit. */
export async function refuseProcessWithFewFiles({ openFiles }: PoolProgram): Promise<void> {
  const { pid } = await readUnit(poolService);
  const limit = pid === null ? null : openFileLimitOf(pid);
  if (limit !== null && limit.soft < openFiles)
    throw refused(
      `PgBouncer needs ${openFiles} open files for its clients and sessions, but this host lets it open only ${limit.soft}`,
      ["Raise the limit of open files of this host's container, or the kernel's fs.nr_open.", orLower],
    );
}
