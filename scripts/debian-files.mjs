// Downloads Debian packages and unpacks them into a folder. This needs no root, and installs nothing: apt gets
// package lists and a cache of its own, and no script of a package runs.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';

function run(program, args, cwd) {
  const { status, stderr, error } = spawnSync(program, args, { cwd, encoding: 'utf8' });
  if (status !== 0) throw new Error(error?.message ?? stderr.trim().split('\n').slice(-5).join('\n'));
}

/**
 * Runs each of apt-get's `commands` below `work`, and returns the paths of the packages that they downloaded.
 * `moreSettings` are added to apt's configuration.
 */
export function downloadDebianPackages(commands, work, moreSettings = []) {
  const [lists, archives] = ['lists', 'archives'].map((name) => join(work, name));
  for (const path of [lists, archives]) mkdirSync(join(path, 'partial'), { recursive: true });
  const settings = [
    `Dir::State::Lists=${lists}`,
    `Dir::Cache=${work}`,
    `Dir::Cache::Archives=${archives}`,
    'Debug::NoLocking=true',
    'Acquire::Retries=3',
    ...moreSettings,
  ];
  for (const args of [['update'], ...commands])
    run('apt-get', ['-qq', ...settings.flatMap((one) => ['-o', one]), ...args], archives);
  return readdirSync(archives)
    .filter((name) => name.endsWith('.deb'))
    .map((name) => join(archives, name));
}

/** apt-get's command that downloads packages with those dependencies that are not installed. */
export const downloadWithDependencies = ['install', '--download-only', '--no-install-recommends'];

/**
 * Unpacks `packages` into `folder`. `withDependencies` adds the packages that they need and that this machine
 * lacks. Returns false if this machine has no apt, or if it fails.
 */
export function unpackDebianPackages(packages, folder, { withDependencies }) {
  if (spawnSync('apt-get', ['--version']).status !== 0) return false;
  console.log(`Unpacking Debian's ${packages.join(', ')} into ${folder}`);
  mkdirSync(folder, { recursive: true });
  const work = mkdtempSync(join(folder, 'apt-'));
  const command = withDependencies ? downloadWithDependencies : ['download'];
  try {
    for (const file of downloadDebianPackages([[...command, ...packages]], work))
      run('dpkg-deb', ['--extract', file, folder], work);
    return true;
  } catch (error) {
    console.log(`!! Could not unpack ${packages.join(', ')}: ${error.message}`);
    return false;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/**
 * The folder with the headers of Debian's PostgreSQL `major`, or null. If they are not installed, they are
 * unpacked into build/, without the clang and LLVM that their package depends on.
 */
export function debianServerHeaders(major) {
  const folder = join(root, 'build', 'headers');
  const installed = `/usr/include/postgresql/${major}/server`;
  const find = () =>
    [installed, join(folder, installed)].find((path) => existsSync(join(path, 'postgres.h')));
  if (find() === undefined)
    unpackDebianPackages([`postgresql-server-dev-${major}`], folder, { withDependencies: false });
  return find() ?? null;
}

/**
 * Unpacks a second copy of this machine's PostgreSQL into `folder`, with repmgr and pg_auto_failover, whose
 * extensions must lie beside the server. Returns the folder of all their programs, or null.
 */
export function debianManagers(folder) {
  const majors = existsSync('/usr/lib/postgresql') ? readdirSync('/usr/lib/postgresql').map(Number) : [];
  if (majors.length === 0) return null;
  const major = Math.max(...majors);
  const packages = ['', '-repmgr', '-auto-failover'].map((end) => `postgresql-${major}${end}`);
  const all = [...packages, `postgresql-client-${major}`, 'pg-auto-failover-cli'];
  if (!unpackDebianPackages(all, folder, { withDependencies: false })) return null;
  const bin = join(folder, `usr/lib/postgresql/${major}/bin`);
  renameSync(join(folder, 'usr/bin/pg_autoctl'), join(bin, 'pg_autoctl'));
  return bin;
}
