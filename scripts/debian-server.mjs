// Installs a major version of PostgreSQL that only Debian's unstable or experimental suite has, into a folder.
// This needs no root. The programs get the suite's own C library, so they run on an older Debian too.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { machine } from 'node:os';
import { basename, join } from 'node:path';
import { downloadDebianPackages, downloadWithDependencies, unpackDebianPackages } from './debian-files.mjs';

const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
const output = (program, args) => execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' });

/** The mirror from which this machine gets Debian's packages. */
function mirror() {
  const format = ['--format', '$(REPO_URI)', 'Origin: Debian', 'Label: Debian'];
  return output('apt-get', ['indextargets', ...format]).split('\n')[0] || 'http://deb.debian.org/debian';
}

/** Settings with which apt knows only sid and experimental, and takes no package for installed. */
function unstableSettings(work) {
  const files = {
    SourceList: ['sid', 'experimental']
      .map((suite) => `deb [signed-by=${keyring}] ${mirror()} ${suite} main\n`)
      .join(''),
    // apt prefers sid. A server from experimental needs a libpq that is as new as itself.
    Preferences: 'Package: libpq5 libpq-dev\nPin: release a=experimental\nPin-Priority: 500\n',
    Status: '',
  };
  const none = join(work, 'none');
  mkdirSync(none, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(work, name), text);
  return [
    `Dir::Etc::SourceList=${join(work, 'SourceList')}`,
    `Dir::Etc::SourceParts=${none}`,
    `Dir::Etc::Preferences=${join(work, 'Preferences')}`,
    `Dir::Etc::PreferencesParts=${none}`,
    `Dir::State::Status=${join(work, 'Status')}`,
    'APT::Default-Release=',
    'Acquire::Languages=none',
  ];
}

function download(major, work) {
  const commands = [
    // An older pgBackRest refuses a newer PostgreSQL.
    [...downloadWithDependencies, `postgresql-${major}`, 'pgbackrest'],
    // The package with the headers depends on clang and LLVM, which the gate does not need.
    ['download', `postgresql-server-dev-${major}`, 'libpq-dev'],
  ];
  return downloadDebianPackages(commands, work, unstableSettings(work));
}

const isElf = (file) => readFileSync(file).subarray(0, 4).toString('latin1') === '\x7fELF';

/** Makes the programs use the loader and the libraries below `place`. Libraries inherit an RPATH, but no RUNPATH. */
function useOwnLibraries(programs, place, patchelf) {
  const libraries = join(place, 'usr/lib', `${machine()}-linux-gnu`);
  const loader = readdirSync(libraries).find((name) => name.startsWith('ld-linux'));
  for (const program of programs.filter(isElf)) {
    output(patchelf, ['--set-interpreter', join(libraries, loader), program]);
    output(patchelf, ['--force-rpath', '--set-rpath', libraries, program]);
  }
}

/** The folder with the programs that were fetched with the server in `bin`, and that belong first on PATH. */
export const toolsOf = (bin) => join(bin, '..', 'test-tools');

function install(major, place, bin) {
  const work = join(place, 'work');
  const isNeeded = (file) => /^(lib(?!perl|.*-perl_)|zlib|pgbackrest|postgresql-.*\d_)/.test(basename(file));
  for (const file of download(major, work).filter(isNeeded)) output('dpkg-deb', ['--extract', file, place]);
  if (!unpackDebianPackages(['patchelf'], work, { withDependencies: false }))
    throw new Error('patchelf is missing');
  mkdirSync(toolsOf(bin));
  renameSync(join(place, 'usr/bin/pgbackrest'), join(toolsOf(bin), 'pgbackrest'));
  const programs = [bin, toolsOf(bin)].flatMap((folder) =>
    readdirSync(folder).map((name) => join(folder, name)),
  );
  useOwnLibraries(programs, place, join(work, 'usr/bin/patchelf'));
  rmSync(work, { recursive: true });
  output(join(bin, 'postgres'), ['--version']);
}

/** The bin folder of this major version, or null if it cannot be had. The first call installs it into `place`. */
export function debianUnstableServer(major, place) {
  const bin = join(place, 'usr/lib/postgresql', String(major), 'bin');
  const marker = join(place, 'complete');
  // An installation does not survive a move of its folder.
  if (existsSync(marker) && readFileSync(marker, 'utf8') === place) return bin;
  if (!existsSync(keyring) || spawnSync('apt-get', ['--version']).status !== 0) return null;
  rmSync(place, { recursive: true, force: true });
  console.log(`Installing PostgreSQL ${major} from Debian's sid or experimental into ${place}`);
  try {
    install(major, place, bin);
  } catch (error) {
    console.log(`!! Could not install PostgreSQL ${major}: ${error.message}`);
    rmSync(place, { recursive: true, force: true });
    return null;
  }
  writeFileSync(marker, place);
  return bin;
}
