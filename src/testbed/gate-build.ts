/** Builds the commit gate for the demo and the tests, outside the source tree and PostgreSQL's installation. */

import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';

/** conda-forge's PostgreSQL 18 was configured for a C library that still had this header. */
export function writeMissingHeaders(folder: string): void {
  writeFileSync(join(folder, 'xlocale.h'), '#include <locale.h>\n');
}

/**
 * Builds pg_keeper.so from the folder `extension` into the new file `target`, with these variables of make.
 * Returns false without make, a compiler or the server's headers. Throws if the build fails.
 */
export function buildGate(
  binDirectory: string,
  extension: string,
  target: string,
  variables: readonly string[] = [],
): boolean {
  const pgConfig = join(binDirectory, 'pg_config');
  if (!existsSync(pgConfig)) return false;
  const work = mkdtempSync(join(tmpdir(), 'pgkeeper-gate-'));
  try {
    cpSync(extension, work, { recursive: true, filter: (path) => !/\.s?o$/.test(path) });
    writeMissingHeaders(work);
    const args = ['-C', work, `-j${availableParallelism()}`, `PG_CONFIG=${pgConfig}`, ...variables];
    const { error, status, stdout, stderr } = spawnSync('make', args, { encoding: 'utf8' });
    if (error !== undefined || stdout.includes('Leaving out') || stderr.includes('No pgxs.mk')) return false;
    if (status !== 0) throw new Error(`the commit gate does not build:\n${stdout}${stderr}`);
    writeFileSync(target, readFileSync(join(work, 'pg_keeper.so')), { flag: 'wx' });
    // The servers may run as another user.
    chmodSync(target, 0o755);
    return true;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** The settings with which a server loads the module from that folder. */
export function gateSettings(folder: string): Record<string, string> {
  return { dynamic_library_path: `${folder}:$libdir`, shared_preload_libraries: 'pg_keeper' };
}
