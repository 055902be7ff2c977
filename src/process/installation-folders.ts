/** The folders of a PostgreSQL installation. Not every package of the server has pg_config, but every one has PL/pgSQL. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { askProgram } from './ask-program.js';

function folderWith(
  file: string,
  binDirectory: string,
  flag: string,
  usual: readonly string[],
): string | undefined {
  const asked = askProgram(join(binDirectory, 'pg_config'), [flag], 1000);
  return [
    ...(asked === null ? [] : [asked.trim()]),
    ...usual.map((one) => join(binDirectory, '..', one)),
  ].find((folder) => existsSync(join(folder, file)));
}

/** The server's $libdir. */
export function libraryFolder(binDirectory: string): string | undefined {
  return folderWith('plpgsql.so', binDirectory, '--pkglibdir', ['lib', 'lib/postgresql', 'lib64/pgsql']);
}

export function shareFolder(binDirectory: string): string | undefined {
  const usual = ['share', 'share/postgresql', 'share/pgsql'];
  return folderWith('extension/plpgsql.control', binDirectory, '--sharedir', usual);
}
