/** Builds the commit gate for the PostgreSQL under test, outside the source tree and that installation. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { linkEntries } from './extension-files.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
/** A folder that the servers' user can enter. scripts/tests/programs.mjs chooses it. */
const programs = process.env['PGKEEPER_TEST_PROGRAMS'] ?? join(root, 'build');

/** The reason to give if `gateFolder` returns null. */
export const whyNoGate = 'the commit gate needs a C compiler and the server’s headers';

/** The folder with pg_keeper.so, or null without a compiler or the server's headers. A warning fails the build. */
export function gateFolder(
  { binDirectory, version }: PostgresInstallation,
  extension = join(root, 'extension'),
): string | null {
  const hash = createHash('sha256').update(binDirectory + version);
  for (const name of readdirSync(join(extension, 'src')).filter((one) => /\.[ch]$/.test(one)))
    hash.update(readFileSync(join(extension, 'src', name)));
  const folder = join(programs, 'gate', hash.digest('hex').slice(0, 12));
  if (existsSync(join(folder, 'pg_keeper.so'))) return folder;
  const pgConfig = join(binDirectory, 'pg_config');
  if (!existsSync(pgConfig)) return null;
  mkdirSync(folder, { recursive: true });
  const work = mkdtempSync(join(folder, 'work-'));
  try {
    cpSync(extension, work, { recursive: true, filter: (path) => !/\.s?o$/.test(path) });
    // conda-forge's PostgreSQL 18 was configured for a C library that still had this header.
    writeFileSync(join(work, 'xlocale.h'), '#include <locale.h>\n');
    const made = spawnSync('make', ['-C', work, `PG_CONFIG=${pgConfig}`, 'COPT=-Werror'], {
      encoding: 'utf8',
    });
    if (made.error !== undefined || made.stdout.includes('Leaving out')) return null;
    if (made.status !== 0) throw new Error(`the commit gate does not build:\n${made.stdout}${made.stderr}`);
    renameSync(join(work, 'pg_keeper.so'), join(folder, 'pg_keeper.so'));
    return folder;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** The settings with which a server loads the module from that folder. */
export function gateSettings(folder: string): Record<string, string> {
  return { dynamic_library_path: `${folder}:$libdir`, shared_preload_libraries: 'pg_keeper' };
}

/**
 * Makes `folder` a stand-in for $libdir, with links to all libraries but the gate. This machine may have the
 * gate installed.
 */
export function linkLibrariesWithoutGate({ binDirectory }: PostgresInstallation, folder: string): string {
  const libdir = execFileSync(join(binDirectory, 'pg_config'), ['--pkglibdir'], { encoding: 'utf8' }).trim();
  linkEntries(libdir, folder, []);
  return folder;
}
