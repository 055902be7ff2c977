/** Runs a PostgreSQL program that answers at once. The server's files may have named it, so root never runs it. */

import { type SpawnSyncOptionsWithStringEncoding, spawnSync } from 'node:child_process';
import { idsOf } from './accounts.js';
import { borrowedUser } from './change-user.js';
import { ownerOfServers } from './default-owner.js';
import type { Ids } from './files/access.js';
import { resolveRoute } from './files/route.js';
import { startAs } from './run-command.js';

/** The user who could replace the program, or else the usual owner of servers. Null unless this is root. */
function runnerOf(program: string): Ids | null {
  if (process.getuid?.() !== 0) return null;
  const { uid } = resolveRoute(program);
  return borrowedUser() ?? (uid === null ? ownerOfServers() : idsOf(uid));
}

/** Returns the program's output, or null if it fails. */
export function askProgram(
  program: string,
  args: readonly string[],
  timeoutMs: number,
  runner: Ids | null = runnerOf(program),
): string | null {
  // Another user gets neither root's terminal nor its variables, which may hold secrets.
  const { PATH, LD_LIBRARY_PATH } = process.env;
  const asOther = runner && {
    env: { PATH, LD_LIBRARY_PATH },
    cwd: '/',
    detached: true,
  };
  const options: SpawnSyncOptionsWithStringEncoding = { encoding: 'utf8', timeout: timeoutMs, ...asOther };
  const { status, stdout } = startAs(runner ?? {}, program, args, (file, words, ids) =>
    spawnSync(file, words, { ...options, ...ids }),
  );
  return status === 0 ? stdout : null;
}
