/**
 * Whether dpkg is replacing the server's package. The package stops only units that run, so a server that is
 * down at that moment, as in a rewind, gets no stop job.
 */
import { statSync } from 'node:fs';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { runProgram } from '../run-command.js';

const lockFiles = ['/var/lib/dpkg/lock', '/var/lib/dpkg/lock-frontend'];
const answerTimeoutMs = 5000;

function dpkgRuns(): boolean {
  const locks = readFileOrEmpty('/proc/locks');
  return lockFiles.some((path) => locks.includes(`:${statSync(path, { throwIfNoEntry: false })?.ino} `));
}

/** A package that an interrupted dpkg has left unfinished does not count, or the server would never start. */
export async function isBeingReplaced(binDirectory: string | undefined): Promise<boolean> {
  const major = /^\/usr\/lib\/postgresql\/(\d+)\/bin$/.exec(binDirectory ?? '')?.[1];
  if (major === undefined || !dpkgRuns()) return false;
  const args = ['--show', `--showformat=\${db:Status-Status}`, `postgresql-${major}`];
  const { output } = await runProgram('dpkg-query', args, { timeoutMs: answerTimeoutMs, readsAll: true });
  return /^(half-installed|unpacked|half-configured)$/.test(output);
}
