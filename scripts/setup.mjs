// Installs and builds what the demo, the tests and the benchmark need, on a machine that has only Node.js.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { condaInstall } from './conda.mjs';

export const root = fileURLToPath(new URL('..', import.meta.url));

function run(command, args, cwd = root) {
  const { status, error } = spawnSync(command, args, { cwd, stdio: ['ignore', 'inherit', 'inherit'] });
  if (status !== 0)
    throw new Error(`${command} ${args.join(' ')}: ${error?.message ?? `exit code ${status}`}`);
}

/** Installs the packages of the lock file in `folder`. */
export function installDependencies(folder = root) {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  if (major < 20 || (major === 20 && minor < 19))
    throw new Error(`Node.js 20.19 or newer is needed, this is ${process.version}`);
  // Skip the installation if node_modules is at least as new as the lock file.
  const marker = join(folder, 'node_modules', '.package-lock.json');
  if (existsSync(marker) && statSync(marker).mtimeMs >= statSync(join(folder, 'package-lock.json')).mtimeMs)
    return;
  // With NODE_ENV=production, npm would otherwise omit the build and test tools.
  run(
    'npm',
    ['ci', `--prefix=${folder}`, '--include=dev', '--no-audit', '--no-fund', '--loglevel=error'],
    folder,
  );
}

/**
 * Installs the dependencies if npm has not done so: before `npm pack` in a fresh clone, and in a global
 * install from git. The options override those that the outer npm command passes on in the environment.
 */
export function installBuildTools() {
  if (existsSync(join(root, 'node_modules', 'esbuild'))) return;
  const here = ['--global=false', '--location=project', `--prefix=${root}`, '--dry-run=false'];
  // Without --ignore-scripts, npm would run `prepare` again.
  run('npm', [
    'ci',
    ...here,
    '--include=dev',
    '--ignore-scripts',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
  ]);
}

/** Loads a module of src/, such as process/find-postgres. It is bundled, because it may not be compiled yet. */
export async function loadSource(name) {
  const { buildSync } = await import('esbuild');
  const outfile = join(root, 'build', `${basename(name)}.mjs`);
  const source = join(root, 'src', `${name}.ts`);
  buildSync({ entryPoints: [source], outfile, bundle: true, platform: 'node', format: 'esm' });
  return import(pathToFileURL(outfile).href);
}

/** The system's newest supported PostgreSQL, or that of `major`, as `{ binDirectory, major }`. Null if there is none. */
export async function systemServer(major) {
  const { systemInstallations } = await loadSource('process/find-postgres');
  return systemInstallations().find((one) => major === undefined || one.major === major) ?? null;
}

/** The bin folder of this major version from conda-forge, or null. The first call installs it below `folder`. */
export function condaServer(major, folder = join(root, 'build'), options = {}) {
  return condaInstall(`postgresql=${major}`, join(folder, 'servers', String(major)), options);
}

/**
 * The bin folder of any supported version. Returns null if there is none, which the program itself reports.
 */
export async function anyServer() {
  return (await systemServer())?.binDirectory ?? condaServer(18);
}

/** Adds --bin to the arguments of the demo or the benchmark, unless they have --bin or --help. */
export async function withServer(given) {
  const isGiven = given.some((one) => /^--(bin|help)\b/.test(one));
  const programs = isGiven ? null : await anyServer();
  return programs === null ? given : [...given, '--bin', programs];
}

/** A folder with the programs that a server needs, without pg_rewind and pg_basebackup. */
export function bareServer(programs, folder) {
  const bare = join(folder, 'servers', 'bare');
  rmSync(bare, { recursive: true, force: true });
  mkdirSync(bare, { recursive: true });
  for (const name of ['postgres', 'initdb', 'pg_ctl']) symlinkSync(join(programs, name), join(bare, name));
  return bare;
}

export function build() {
  execFileSync(process.execPath, [join(root, 'scripts', 'build.mjs')], { stdio: 'inherit' });
}

export function compile() {
  run(process.execPath, [join(root, 'node_modules', 'typescript', 'bin', 'tsc'), '-p', root]);
}
