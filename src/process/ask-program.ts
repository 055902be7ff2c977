/** Runs a PostgreSQL program that answers at once. The server's files may have named it, so root never runs it. */
import { type SpawnSyncOptionsWithStringEncoding, spawnSync } from 'node:child_process';
import { idsOf } from './accounts.js';
import { ownerOfServers } from './default-owner.js';
import type { Ids } from './files/access.js';
import { resolveRoute } from './files/route.js';

/** The user who could replace the program, or else the usual owner of servers. Null unless this is root. */
function runnerOf(program: string): Ids | null {
  if (process.getuid?.() !== 0) return null;
  const { uid } = resolveRoute(program);
  return uid === null ? ownerOfServers() : idsOf(uid);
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
    uid: runner.uid,
    gid: runner.gid,
    env: { PATH, LD_LIBRARY_PATH },
    cwd: '/',
    detached: true,
  };
  const options: SpawnSyncOptionsWithStringEncoding = { encoding: 'utf8', timeout: timeoutMs, ...asOther };
  const { status, stdout } = spawnSync(program, args, options);
  return status === 0 ? stdout : null;
}
