// Builds the commit gate for each supported version of Debian's PostgreSQL that is installed on this machine.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { debianServerHeaders } from '../debian-files.mjs';
import { copy, output, write } from './files.mjs';
import { newestMajor, oldestMajor, postgresMajors } from './project.mjs';

/** Returns null if this machine lacks that version, or if the Makefile leaves the module out. */
function buildGate(source, major) {
  const programs = `/usr/lib/postgresql/${major}/bin`;
  const isInstalled = [`${programs}/postgres`, `/usr/include/postgresql/${major}/server`].some(existsSync);
  if (!isInstalled || spawnSync('make', ['--version']).status !== 0) return null;
  const headers = debianServerHeaders(major);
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

/** Puts the libraries into `tree`. Returns their major versions, and the versions of glibc that they need. */
export function installGates(tree) {
  const built = { majors: [], glibc: [] };
  for (const major of postgresMajors) {
    const library = buildGate(join(tree, 'usr/lib/pgkeeper/extension'), major);
    if (library === null) continue;
    write(join(tree, `usr/lib/postgresql/${major}/lib/pg_keeper.so`), library);
    built.majors.push(major);
    built.glibc.push(...(library.toString('latin1').match(/(?<=GLIBC_)\d+\.\d+/g) ?? []));
  }
  console.log(
    built.majors.length > 0
      ? `The .deb has the commit gate for PostgreSQL ${built.majors.join(', ')}`
      : `The .deb has no commit gate: that needs make, gcc, and postgresql-NN or postgresql-server-dev-NN of ${oldestMajor} to ${newestMajor}`,
  );
  return built;
}
