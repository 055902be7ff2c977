// Builds PostgreSQL with assertions from Debian's source package, with the drivers of its own test suites.
// The server, psql, the headers and the tests are then of one minor release. This needs no root.
import { spawnSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { delimiter, join } from 'node:path';
import { downloadDebianPackages, unpackDebianPackages } from './debian-files.mjs';
import { installOnce, output, settingsForSuites } from './debian-release.mjs';

/** A release of Debian has one major version. Newer versions are in sid or experimental. */
const releases = { 15: 'bookworm', 17: 'trixie' };

/** The suites need none of these libraries, so the build needs none of their headers. */
const withoutLibraries = ['--without-icu', '--without-readline', '--without-zlib'];

/** Unpacks the upstream archive. Debian's patches would change paths and defaults. */
function fetchSource(major, source, work) {
  const suites = major in releases ? [releases[major]] : ['sid', 'experimental'];
  const settings = settingsForSuites(suites, work, { type: 'deb-src' });
  downloadDebianPackages([['source', '--download-only', `postgresql-${major}`]], work, settings);
  const archives = join(work, 'archives');
  const archive = readdirSync(archives).find((name) => /\.orig\.tar\.\w+$/.test(name));
  mkdirSync(source);
  output('tar', ['-xf', join(archives, archive), '-C', source, '--strip-components=1', '--no-same-owner']);
}

/** The environment in which the build finds bison, flex and m4. */
function fetchParserTools(folder) {
  if (!unpackDebianPackages(['bison', 'flex', 'm4'], folder, { withDependencies: false }))
    throw new Error('bison, flex and m4 are missing');
  return {
    PATH: [join(folder, 'usr/bin'), process.env.PATH].join(delimiter),
    BISON_PKGDATADIR: join(folder, 'usr/share/bison'),
    M4: join(folder, 'usr/bin/m4'),
  };
}

function install(major, { source, prefix }, work) {
  fetchSource(major, source, work);
  const env = { ...process.env, ...fetchParserTools(join(work, 'tools')) };
  const logPath = join(work, 'build.log');
  const run = (program, ...args) => {
    const log = openSync(logPath, 'w');
    const { status, error } = spawnSync(program, args, { cwd: source, env, stdio: ['ignore', log, log] });
    closeSync(log);
    const lastLines = readFileSync(logPath, 'utf8').split('\n').slice(-20).join('\n');
    if (status !== 0) throw new Error(`${program} ${args.join(' ')} failed:\n${error?.message ?? lastLines}`);
  };
  const make = (...args) => run('make', `-j${availableParallelism()}`, ...args);
  console.log('Compiling it. That takes several minutes, once.');
  run('./configure', `--prefix=${prefix}`, '--enable-cassert', 'CFLAGS=-O1', ...withoutLibraries);
  make();
  for (const suite of ['regress', 'isolation']) make('-C', `src/test/${suite}`);
  make('install');
  // The registry needs it.
  make('-C', 'contrib/dblink', 'install');
}

/** The folders `bin` and `source` of this major version, or null. The first call builds it in `place`. */
export function sourceServer(major, place) {
  const [source, prefix] = ['source', 'server'].map((name) => join(place, name));
  const origin = { what: `PostgreSQL ${major} with assertions`, from: "Debian's source package", place };
  const isInstalled = installOnce(origin, (work) => install(major, { source, prefix }, work));
  return isInstalled ? { bin: join(prefix, 'bin'), source } : null;
}
