// Builds the commit gate for each supported version of PostgreSQL that is installed on this machine.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { debianServerHeaders } from '../debian-files.mjs';
import { copy, output, write } from './files.mjs';
import { newestMajor, oldestMajor, postgresMajors } from './project.mjs';

/** For each format: the folder of a major version, the folder of its headers or null, and what the build needs. */
const layouts = {
  deb: {
    prefix: (major) => `/usr/lib/postgresql/${major}`,
    headers: (prefix, major) =>
      [`${prefix}/bin/postgres`, `/usr/include/postgresql/${major}/server`].some(existsSync)
        ? debianServerHeaders(major)
        : null,
    needs: 'postgresql-NN or postgresql-server-dev-NN',
  },
  rpm: {
    prefix: (major) => `/usr/pgsql-${major}`,
    headers: (prefix) => {
      if (!existsSync(`${prefix}/bin/pg_config`)) return null;
      const named = output(`${prefix}/bin/pg_config`, ['--includedir-server']).trim();
      return [`${prefix}/include/server`, named].find((path) => existsSync(join(path, 'postgres.h'))) ?? null;
    },
    needs: 'the headers in /usr/pgsql-NN (postgresqlNN-devel)',
  },
};

/** Returns null if this machine lacks that version, or if the Makefile leaves the module out. */
function buildGate(source, layout, major) {
  if (spawnSync('make', ['--version']).status !== 0) return null;
  const programs = `${layout.prefix(major)}/bin`;
  const headers = layout.headers(layout.prefix(major), major);
  if (headers === null) return null;
  const work = mkdtempSync(join(tmpdir(), 'pgkeeper-gate-'));
  try {
    copy(source, work);
    output('make', ['-C', work, `PG_CONFIG=${programs}/pg_config`, `SERVER_HEADERS=${headers}`]);
    const library = join(work, 'pg_keeper.so');
    if (!existsSync(library)) return null;
    output('strip', ['--strip-unneeded', '--remove-section=.comment', library]);
    return readFileSync(library);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/**
 * Puts the libraries into `tree`. Returns their major versions, their paths, and the glibc that they and a bundled
 * `runtime` need. With neither, glibc is undefined.
 */
export function installGates(tree, format, runtime) {
  const layout = layouts[format];
  const built = { majors: [], files: [], glibc: runtime.isBundled ? [runtime.glibc] : [] };
  for (const major of postgresMajors) {
    const library = buildGate(join(tree, 'usr/lib/pgkeeper/extension'), layout, major);
    if (library === null) continue;
    const file = `${layout.prefix(major)}/lib/pg_keeper.so`;
    write(join(tree, file), library);
    built.files.push(file);
    built.majors.push(major);
    built.glibc.push(...(library.toString('latin1').match(/(?<=GLIBC_)\d+\.\d+/g) ?? []));
  }
  console.log(
    built.majors.length > 0
      ? `The .${format} has the commit gate for PostgreSQL ${built.majors.join(', ')}`
      : `The .${format} has no commit gate: that needs make, gcc, and ${layout.needs} of ${oldestMajor} to ${newestMajor}`,
  );
  return { ...built, glibc: built.glibc.sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).at(-1) };
}
