// Installs a major version of PostgreSQL that only Debian's unstable or experimental suite has, into a folder.
import { mkdirSync, readdirSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { downloadDebianPackages, downloadWithDependencies } from './debian-files.mjs';
import { installOnce, output, settingsForSuites, useOwnLibraries } from './debian-release.mjs';

function download(major, work) {
  const commands = [
    // An older pgBackRest refuses a newer PostgreSQL.
    [...downloadWithDependencies, `postgresql-${major}`, 'pgbackrest'],
    // The package with the headers depends on clang and LLVM, which the gate does not need.
    ['download', `postgresql-server-dev-${major}`, 'libpq-dev'],
  ];
  // apt prefers sid. A server from experimental needs a libpq that is as new as itself.
  const preferences = 'Package: libpq5 libpq-dev\nPin: release a=experimental\nPin-Priority: 500\n';
  return downloadDebianPackages(
    commands,
    work,
    settingsForSuites(['sid', 'experimental'], work, { preferences }),
  );
}

/** The folder with the programs that were fetched with the server in `bin`, and that belong first on PATH. */
export const toolsOf = (bin) => join(bin, '..', 'test-tools');

function install(major, place, bin, work) {
  const isNeeded = (file) => /^(lib(?!perl|.*-perl_)|zlib|pgbackrest|postgresql-.*\d_)/.test(basename(file));
  for (const file of download(major, work).filter(isNeeded)) output('dpkg-deb', ['--extract', file, place]);
  mkdirSync(toolsOf(bin));
  renameSync(join(place, 'usr/bin/pgbackrest'), join(toolsOf(bin), 'pgbackrest'));
  const programs = [bin, toolsOf(bin)].flatMap((folder) =>
    readdirSync(folder).map((name) => join(folder, name)),
  );
  useOwnLibraries(programs, place, work);
  output(join(bin, 'postgres'), ['--version']);
}

/** The bin folder of this major version, or null if it cannot be had. The first call installs it into `place`. */
export function debianUnstableServer(major, place) {
  const bin = join(place, 'usr/lib/postgresql', String(major), 'bin');
  const source = { what: `PostgreSQL ${major}`, from: "Debian's sid or experimental", place };
  return installOnce(source, (work) => install(major, place, bin, work)) ? bin : null;
}
