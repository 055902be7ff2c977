/** Builds copies of other-library.c for the PostgreSQL under test. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { writeMissingHeaders } from '../../src/testbed/gate-build.js';

const source = fileURLToPath(new URL('../../../test/support/other-library.c', import.meta.url));

/** Writes NAME.so into `folder`, for each of the names. */
export function buildOtherLibraries(
  { binDirectory }: PostgresInstallation,
  folder: string,
  names: readonly string[],
): void {
  const config = (option: string) =>
    execFileSync(join(binDirectory, 'pg_config'), [option], { encoding: 'utf8' }).trim();
  const headers = process.env['SERVER_HEADERS'] ?? config('--includedir-server');
  writeMissingHeaders(folder);
  const flags = ['-shared', '-fPIC', '-D_GNU_SOURCE', `-I${headers}`, `-I${folder}`];
  for (const name of names)
    execFileSync('cc', [...flags, `-DNAME="${name}"`, '-o', join(folder, `${name}.so`), source]);
}
