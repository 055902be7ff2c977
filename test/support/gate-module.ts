/** Builds the commit gate for the PostgreSQL under test, outside the source tree and that installation. */

import { execFileSync } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { libraryFolder } from '../../src/process/installation-folders.js';
import { buildGate } from '../../src/testbed/gate-build.js';
import { linkEntries } from './extension-files.js';

export { gateSettings } from '../../src/testbed/gate-build.js';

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
  mkdirSync(folder, { recursive: true });
  // Other test files may build it at the same time.
  const own = join(folder, randomUUID());
  if (!buildGate(binDirectory, extension, own, ['COPT=-Werror'])) return null;
  renameSync(own, join(folder, 'pg_keeper.so'));
  return folder;
}

/** Puts the gate into $libdir of a fetched PostgreSQL, as its package would. */
export function installGate(installation: PostgresInstallation): void {
  const [folder, libdir] = [gateFolder(installation), libraryFolder(installation.binDirectory)];
  if (folder === null || libdir === undefined) return;
  // A server of another run may have the present file mapped.
  const own = join(libdir, randomUUID());
  copyFileSync(join(folder, 'pg_keeper.so'), own);
  renameSync(own, join(libdir, 'pg_keeper.so'));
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
