// Takes programs from another release of Debian than this machine's. This needs no root.
// The programs get that release's own C library, so they run on an older Debian too.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { machine } from 'node:os';
import { basename, join } from 'node:path';
import { downloadDebianPackages, downloadWithDependencies, unpackDebianPackages } from './debian-files.mjs';

const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
export const output = (program, args) => execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' });

/** The mirror from which this machine gets Debian's packages. */
function mirror() {
  const format = ['--format', '$(REPO_URI)', 'Origin: Debian', 'Label: Debian'];
  const [uri] = output('apt-get', ['indextargets', ...format]).split('\n');
  if (uri === '')
    throw new Error("apt knows no mirror of Debian. Add one to apt's sources, and run `apt-get update`.");
  return uri;
}

/**
 * Settings with which apt knows only these suites, and takes no package for installed.
 * With the `type` deb-src, it knows their source packages instead.
 */
export function settingsForSuites(suites, work, { preferences = '', type = 'deb' } = {}) {
  const files = {
    SourceList: suites.map((suite) => `${type} [signed-by=${keyring}] ${mirror()} ${suite} main\n`).join(''),
    Preferences: preferences,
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

/**
 * Unpacks `packages` into `place`, with those of their dependencies whose file names match `dependencies`.
 * The packages of `alone` come without their dependencies.
 */
export function unpackFromSuite(suite, packages, dependencies, place, work, alone = []) {
  const commands = [[...downloadWithDependencies, ...packages], ...alone.map((name) => ['download', name])];
  const isNeeded = (name) => dependencies.test(name) || [...packages, ...alone].includes(name.split('_')[0]);
  for (const file of downloadDebianPackages(commands, work, settingsForSuites([suite], work)))
    if (isNeeded(basename(file))) output('dpkg-deb', ['--extract', file, place]);
}

/** Points each absolute symbolic link below `place` at the file below `place`. Java finds its settings by such links. */
export function keepLinksInside(place) {
  for (const link of output('find', [place, '-type', 'l', '-lname', '/*']).split('\n').filter(Boolean)) {
    const target = join(place, readlinkSync(link));
    rmSync(link);
    symlinkSync(target, link);
  }
}

const isElf = (file) => readFileSync(file).subarray(0, 4).toString('latin1') === '\x7fELF';

/**
 * Makes the programs use the loader and the libraries below `place`, and those in `moreFolders`.
 * Libraries inherit an RPATH, but no RUNPATH.
 */
export function useOwnLibraries(programs, place, work, moreFolders = []) {
  if (!unpackDebianPackages(['patchelf'], work, { withDependencies: false }))
    throw new Error('patchelf is missing');
  const patchelf = join(work, 'usr/bin/patchelf');
  const libraries = join(place, 'usr/lib', `${machine()}-linux-gnu`);
  const loader = readdirSync(libraries).find((name) => name.startsWith('ld-linux'));
  for (const program of programs.filter(isElf)) {
    output(patchelf, ['--set-interpreter', join(libraries, loader), program]);
    output(patchelf, ['--force-rpath', '--set-rpath', [...moreFolders, libraries].join(':'), program]);
  }
}

/**
 * Calls `install` with a work folder, unless `place` has the installation already. Returns false if it cannot be had.
 * `what` and `from` are for the messages.
 */
export function installOnce({ what, from, place }, install) {
  const marker = join(place, 'complete');
  // An installation does not survive a move of its folder.
  if (existsSync(marker) && readFileSync(marker, 'utf8') === place) return true;
  if (!existsSync(keyring) || spawnSync('apt-get', ['--version']).status !== 0) return false;
  rmSync(place, { recursive: true, force: true });
  console.log(`Installing ${what} from ${from} into ${place}`);
  const work = join(place, 'work');
  try {
    install(work);
  } catch (error) {
    console.log(`!! Could not install ${what}: ${error.message}`);
    rmSync(place, { recursive: true, force: true });
    return false;
  }
  rmSync(work, { recursive: true });
  writeFileSync(marker, place);
  return true;
}

export const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Writes a script that runs the command `words` with the script's own arguments. */
export function writeLauncher(file, words) {
  writeFileSync(file, `#!/bin/sh\nexec ${words.map(quoted).join(' ')} "$@"\n`, { mode: 0o755 });
}
