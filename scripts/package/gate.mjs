// Builds the commit gate for each of Debian's PostgreSQL versions whose headers are on this machine.
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { copy, output, write } from './files.mjs';
import { postgresMajors } from './project.mjs';

/** Returns null if the Makefile leaves the module out. */
function buildGate(source, major) {
  const work = mkdtempSync(join(tmpdir(), 'pgkeeper-gate-'));
  try {
    copy(source, work);
    output('make', ['-C', work, `PG_CONFIG=/usr/lib/postgresql/${major}/bin/pg_config`]);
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
    if (!existsSync(`/usr/include/postgresql/${major}/server/postgres.h`)) continue;
    const library = buildGate(join(tree, 'usr/lib/pgkeeper/extension'), major);
    if (library === null) continue;
    write(join(tree, `usr/lib/postgresql/${major}/lib/pg_keeper.so`), library);
    built.majors.push(major);
    built.glibc.push(...(library.toString('latin1').match(/(?<=GLIBC_)\d+\.\d+/g) ?? []));
  }
  console.log(
    built.majors.length > 0
      ? `The .deb has the commit gate for PostgreSQL ${built.majors.join(', ')}`
      : 'The .deb has no commit gate: that needs make, gcc and postgresql-server-dev-NN',
  );
  return built;
}
