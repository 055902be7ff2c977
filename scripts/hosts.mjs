// `npm run hosts [-- PATTERN]`: installs the .deb or .rpm on Debian hosts with systemd as PID 1, and runs test/hosts.
// The hosts are systemd-nspawn containers in network namespaces, so this needs root.
// test/hosts/applications, frameworks and libraries run on loopback, and need neither those hosts nor root.
// test/hosts/applications-lost-host makes network namespaces of its own, and is skipped without root.

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { installWebApplications } from './frameworks.mjs';
import { baseImage, debian12, debian13 } from './hosts/base-image.mjs';
import { buildOnDebian13 } from './hosts/debian-13-builder.mjs';
import { redHatTools, withRedHatServer } from './hosts/red-hat.mjs';
import { version } from './package/project.mjs';
import { build, compile, condaServer, installDependencies, root } from './setup.mjs';
import { jobsIn, withEnvironment } from './tests/jobs.mjs';
import { Programs } from './tests/programs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { finish } from './tests/summary.mjs';

const usage = `npm run hosts [-- PATTERN]   (root only, except for the patterns applications, frameworks and libraries)
  PATTERN   run only the files of test/hosts whose path contains it; separate several with commas
  --case TEXT   run only the first step of a cluster, and those whose name contains TEXT`;
const { values, positionals } = readArguments({
  usage,
  options: { case: { type: 'string', default: '' } },
  positionals: 1,
});
const [pattern = ''] = positionals;
const jobs = jobsIn('hosts', pattern);
if (jobs.length === 0) wrongUsage(`no file of test/hosts has "${pattern}" in its path`, usage);
const withApplications = jobs.filter(({ name }) => name.startsWith('hosts/applications'));
const withFrameworks = jobs.filter(({ name }) => name.startsWith('hosts/frameworks'));
const withLibraries = jobs.filter(({ name }) => name.startsWith('hosts/libraries'));
const onHosts = jobs.filter(
  (job) => ![...withApplications, ...withFrameworks, ...withLibraries].includes(job),
);
const onDebian13 = onHosts.filter(({ name }) =>
  /^hosts\/(guide|connect|growth|growth-last-release|whole-restore|lifecycle|last-release|idle-cost|pools|removed-units|routine-tasks)$/.test(
    name,
  ),
);
const onDebian12 = onHosts.filter((job) => !onDebian13.includes(job));
if (onHosts.length > 0 && process.getuid() !== 0) wrongUsage('only root can boot the hosts', usage);
const needs = {
  debootstrap: 'debootstrap',
  'systemd-nspawn': 'systemd-container',
  ip: 'iproute2',
  rpmbuild: 'rpm',
};
const missing = Object.entries(needs).filter(([program]) => spawnSync(program, ['--version']).error);
if (onHosts.length > 0 && missing.length > 0)
  wrongUsage(`install these first: apt-get install ${missing.map(([, name]) => name).join(' ')}`, usage);

const folder = join(root, 'build', 'hosts');

function buildPackage(checkout, release, format) {
  const script = [
    join(checkout, 'scripts', 'package.mjs'),
    '--format',
    format,
    '--out',
    folder,
    '--no-build',
  ];
  const [program, ...args] = [
    ...(format === 'rpm' ? withRedHatServer(folder) : []),
    process.execPath,
    ...script,
  ];
  const text = execFileSync(program, args, { encoding: 'utf8' });
  const file = /^(\/.*\.(deb|rpm)) /m.exec(text)?.[1];
  if (file === undefined) throw new Error(`the .${format} of ${release} was not built:\n${text}`);
  return file;
}

/** The package of a past release, from git history. It is built once. */
function releasedPackage(release, commit, format) {
  const built = readdirSync(folder).find((name) => name.includes(release) && name.endsWith(`.${format}`));
  if (built !== undefined) return join(folder, built);
  const checkout = mkdtempSync(join(tmpdir(), 'pgkeeper-released-'));
  try {
    const input = execFileSync('git', ['-C', root, 'archive', commit], { maxBuffer: 100_000_000 });
    execFileSync('tar', ['x', '-C', checkout], { input });
    symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'));
    execFileSync(process.execPath, [join(checkout, 'scripts', 'build.mjs')]);
    return buildPackage(checkout, release, format);
  } finally {
    rmSync(checkout, { recursive: true, force: true });
  }
}

/** Debian 12 has one version of PostgreSQL, so the target of the major upgrade comes from conda-forge. */
function newerServer() {
  if (!jobs.some(({ name }) => /major-upgrade|red-hat(?!-)/.test(name))) return '';
  return condaServer(17) ?? wrongUsage('the major upgrade needs micromamba, mamba or conda', usage);
}

function runOnHosts(title, files, environment) {
  return round(title, withEnvironment(files, { PGKEEPER_HOSTS_CASE: values.case, ...environment }), {
    concurrency: 1,
    timeoutMs: 40 * minute,
  });
}

function runOnDebian13() {
  const packages = join(folder, 'debian-13');
  mkdirSync(packages, { recursive: true });
  const build = (name, options) => buildOnDebian13(folder, join(packages, `${name}.deb`), options);
  const released = join(packages, '0.9.0.deb');
  const others = () => ({
    '0.9.0': existsSync(released) ? released : build('0.9.0', { commit: '68cdf695', isBundled: true }),
    ...(onDebian13.some(({ name }) => name === 'hosts/last-release') && {
      bundled: build('bundled', { isBundled: true }),
    }),
  });
  const applications = onDebian13.some(({ name }) => name === 'hosts/connect')
    ? (installWebApplications(join(root, 'build', 'programs')) ??
      wrongUsage('hosts/connect needs apt and npm', usage))
    : [];
  const isUpgrade = ({ name }) => name.endsWith('last-release');
  return runOnHosts('Debian 13 with PostgreSQL 17', onDebian13, {
    PGKEEPER_HOSTS_IMAGE: baseImage(folder, debian13),
    PATH: [...applications, process.env.PATH].join(':'),
    PGKEEPER_HOSTS_MAJOR: String(debian13.major),
    PGKEEPER_HOSTS_DEB: build('system'),
    PGKEEPER_HOSTS_OTHER_DEBS: JSON.stringify(onDebian13.some(isUpgrade) ? others() : {}),
    // Its systemd does not boot with cgroup v1, which this machine may have.
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1',
  });
}

function runOnDebian12() {
  mkdirSync(folder, { recursive: true });
  const image = baseImage(folder, debian12);
  const isRedHat = ({ name }) => name.includes('red-hat');
  const forDebian = () => ({
    PGKEEPER_HOSTS_DEB: buildPackage(root, version, 'deb'),
    PGKEEPER_HOSTS_OTHER_DEBS: JSON.stringify({
      '0.9.0': releasedPackage('0.9.0', '68cdf695', 'deb'),
      '0.4.0': releasedPackage('0.4.0', 'dfc1c4ea', 'deb'),
      '0.3.0': releasedPackage('0.3.0', 'dca8a8db', 'deb'),
    }),
  });
  const forRedHat = () => ({
    PGKEEPER_HOSTS_TOOLS: redHatTools(folder, image),
    PGKEEPER_HOSTS_RPMS: JSON.stringify({
      new: buildPackage(root, version, 'rpm'),
      '0.4.0': releasedPackage('0.4.0', 'dfc1c4ea', 'rpm'),
    }),
  });
  return runOnHosts('Debian 12 with PostgreSQL 15', onDebian12, {
    PGKEEPER_HOSTS_IMAGE: image,
    ...(onDebian12.every(isRedHat) ? {} : forDebian()),
    ...(onDebian12.some(isRedHat) ? forRedHat() : {}),
    PGKEEPER_HOSTS_NEW_BIN: newerServer(),
  });
}

async function runApplications() {
  const programs = await Programs.prepare(['applications']);
  const { environment = {} } = (await programs.mainServer(process.env.PGKEEPER_TEST_BIN)) ?? {};
  await round('applications with real drivers', withEnvironment(withApplications, environment), {
    concurrency: 1,
    timeoutMs: 10 * minute,
  });
}

async function runFrameworks() {
  const programs = await Programs.prepare(['applications', 'mainPaths']);
  if (!programs.useFrameworks()) wrongUsage('the frameworks need apt and npm, which fetch them', usage);
  const { environment = {} } = (await programs.mainServer(process.env.PGKEEPER_TEST_BIN)) ?? {};
  const files = withEnvironment(withFrameworks, { PGKEEPER_HOSTS_CASE: values.case, ...environment });
  await round('frameworks through the pool', files, { concurrency: 1, timeoutMs: 20 * minute });
}

async function runLibraries() {
  const environment =
    (await Programs.prepare(['mainPaths'])).serverWithLibraries() ??
    wrongUsage("the libraries need Debian 13's PostgreSQL, which apt fetches", usage);
  await round('the commit gate beside other libraries', withEnvironment(withLibraries, environment), {
    concurrency: 1,
    timeoutMs: 15 * minute,
  });
}

installDependencies();
compile();
build();
if (withApplications.length > 0) await runApplications();
if (withFrameworks.length > 0) await runFrameworks();
if (withLibraries.length > 0) await runLibraries();
if (onDebian13.length > 0) await runOnDebian13();
if (onDebian12.length > 0) await runOnDebian12();
finish([]);
