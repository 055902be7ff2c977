// Installs the languages and frameworks of test/hosts/frameworks into folders. This needs no root.
import { mkdirSync, readdirSync, realpathSync } from 'node:fs';
import { machine } from 'node:os';
import { dirname, join } from 'node:path';
import {
  installOnce,
  keepLinksInside,
  output,
  unpackFromSuite,
  useOwnLibraries,
  writeLauncher,
} from './debian-release.mjs';

const triplet = `${machine()}-linux-gnu`;
const runtimes = /^(lib(?!perl|.*-perl_)|zlib|python3|php|ruby|rake)/;

/** Returns the launchers' folder, or null. `install` gets a work folder, and returns each launcher's command by name. */
function installLaunchers(source, install) {
  const bin = join(source.place, 'launchers');
  const isInstalled = installOnce(source, (work) => {
    const commands = install(work);
    mkdirSync(bin);
    for (const [name, words] of Object.entries(commands)) writeLauncher(join(bin, name), words);
  });
  return isInstalled ? bin : null;
}

/** The real path of the program in usr/bin whose name matches, after it has been given the libraries of `place`. */
function ownProgram(pattern, place, work) {
  const bin = join(place, 'usr/bin');
  const name = readdirSync(bin).find((one) => pattern.test(one));
  const program = realpathSync(join(bin, name));
  useOwnLibraries([program], place, work);
  return program;
}

function php(place, work) {
  const extensions = join(place, 'usr/lib/php');
  const api = readdirSync(extensions).find((name) => /^\d{8}$/.test(name));
  const settings = [`extension_dir=${join(extensions, api)}`, 'extension=pdo', 'extension=pdo_pgsql'];
  return [ownProgram(/^php\d/, place, work), '-n', ...settings.flatMap((one) => ['-d', one])];
}

const python = (place, work) => [ownProgram(/^python3$/, place, work), '-E', '-s'];

/** Python with psycopg, and PHP with PDO. Their libpq 15 can close a prepared statement only with SQL. */
function debian12Clients(place) {
  return installLaunchers({ what: 'PHP and psycopg', from: 'Debian 12', place }, (work) => {
    unpackFromSuite('bookworm', ['php-cli', 'php-pgsql', 'python3-psycopg'], runtimes, place, work);
    keepLinksInside(place);
    // This release still has its C library outside /usr.
    output('cp', ['-a', join(place, 'lib', triplet), join(place, 'usr/lib')]);
    return { 'python3-12': python(place, work), 'php-12': php(place, work) };
  });
}

/** Python with Django and psycopg, PHP with PDO, and Ruby with Rails. */
function debian13Frameworks(place) {
  const packages = [
    ...['python3-django', 'python3-dj-database-url', 'python3-psycopg', 'php-cli', 'php-pgsql'],
    ...['ruby-railties', 'ruby-activerecord', 'ruby-pg'],
  ];
  return installLaunchers({ what: 'Django, Rails and PHP', from: 'Debian 13', place }, (work) => {
    unpackFromSuite('trixie', packages, runtimes, place, work);
    keepLinksInside(place);
    const ruby = ownProgram(/^ruby\d/, place, work);
    // Ruby's own paths are absolute.
    const below = (paths) => paths.map((path) => join(place, path)).join(':');
    const ask = (code) => output(ruby, ['--disable-gems', '-W0', '-e', code]).trim().split('\n');
    const libraries = `RUBYLIB=${below(ask('puts $LOAD_PATH'))}`;
    const gems = output('env', [libraries, ruby, '-e', 'puts Gem.default_path']).trim().split('\n');
    const gemPath = gems.map((path) => (path.startsWith(place) ? path : join(place, path))).join(':');
    return {
      'python3-django': python(place, work),
      'php-13': php(place, work),
      'ruby-13': ['env', libraries, `GEM_PATH=${gemPath}`, ruby],
    };
  });
}

/** Go, which finds pgx and lib/pq by itself. Debian 13 has only pgx 4. */
function debianUnstableGo(place) {
  const packages = ['golang-go', 'golang-github-jackc-pgx-v5-dev', 'golang-github-lib-pq-dev'];
  return installLaunchers({ what: 'Go with pgx and lib/pq', from: "Debian's sid", place }, (work) => {
    unpackFromSuite('sid', packages, /^golang-/, place, work);
    const go = realpathSync(join(place, 'usr/bin/go'));
    const variables = {
      GOROOT: dirname(dirname(go)),
      GOPATH: join(place, 'usr/share/gocode'),
      GOCACHE: join(place, 'cache'),
      GO111MODULE: 'off',
      GOTOOLCHAIN: 'local',
      CGO_ENABLED: '0',
    };
    return { 'go-sid': ['env', ...Object.entries(variables).map((pair) => pair.join('=')), go] };
  });
}

/** Installs the packages from npm, and returns the command of a Node.js whose `require` finds them. */
function nodeWith(packages, place, work) {
  mkdirSync(work, { recursive: true });
  output('npm', ['install', `--prefix=${place}`, '--ignore-scripts', '--no-audit', ...packages]);
  return ['env', `NODE_PATH=${join(place, 'node_modules')}`, 'node'];
}

/** Knex's command, and a Node.js whose `require` finds Knex. */
function npmKnex(place) {
  const packages = ['knex@3.3.0', 'pg@8.23.1', 'pg-query-stream@4'];
  return installLaunchers({ what: 'Knex', from: 'npm', place }, (work) => {
    const node = nodeWith(packages, place, work);
    return { 'node-with-knex': node, knex: [...node, join(place, 'node_modules/knex/bin/cli.js')] };
  });
}

/** A Node.js whose `require` finds graphile-worker. */
function npmQueue(place) {
  return installLaunchers({ what: 'graphile-worker', from: 'npm', place }, (work) => ({
    'node-with-queue': nodeWith(['graphile-worker@0.16.6'], place, work),
  }));
}

/** Like `installFrameworks`, for test/hosts/connect. */
export function installWebApplications(folder) {
  const folders = [debian13Frameworks(join(folder, 'debian-13-frameworks')), npmQueue(join(folder, 'queue'))];
  return folders.includes(null) ? null : folders;
}

/** Installs them all below `folder`, once. Returns the folders for PATH, or null if one cannot be had. */
export function installFrameworks(folder) {
  const folders = [
    debian12Clients(join(folder, 'debian-12-clients')),
    debian13Frameworks(join(folder, 'debian-13-frameworks')),
    debianUnstableGo(join(folder, 'debian-sid-go')),
    npmKnex(join(folder, 'knex')),
  ];
  return folders.includes(null) ? null : folders;
}
