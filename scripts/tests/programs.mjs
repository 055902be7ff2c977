// Finds the programs that the tests drive. Fetches those that are missing, if that is possible without root.
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { machine } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { condaInstall } from '../conda.mjs';
import {
  debian13Backups,
  debian13Drivers,
  debian13Patroni,
  debian13Proxies,
  debian13Server,
} from '../debian-13.mjs';
import { debianManagers, debianServerHeaders, unpackDebianPackages } from '../debian-files.mjs';
import { quoted, writeLauncher } from '../debian-release.mjs';
import { debianUnstableServer, toolsOf } from '../debian-server.mjs';
import { installFrameworks } from '../frameworks.mjs';
import { condaServer, loadSource, root, systemServer } from '../setup.mjs';
import { useNode } from './runtime.mjs';
import { readWithFixtures } from './sources.mjs';
import { currentMajor, currentNodeMajor, newestMajor, previousMajor } from './versions.mjs';

/**
 * `debian` has the packages that provide the program. They are unpacked if `path` says where the program is in
 * them. A program that does not run from there comes from `conda`, or must be installed.
 * A program with `debian13` comes from that set of Debian 13's packages, whatever the release of this machine.
 * It takes the place of the program in `standsFor` beside a PostgreSQL that is not the system's.
 * The one with `managers` shows where the PostgreSQL with repmgr and pg_auto_failover is.
 */
const forUnitTests = [
  { name: 'promtool', debian: ['prometheus'], path: 'usr/bin/promtool' },
  { name: 'fish', debian: ['fish'], conda: 'fish' },
  { name: 'zsh', debian: ['zsh'], conda: 'zsh' },
  { name: 'man', debian: ['man-db'] },
  { name: 'openssl', debian: ['openssl'] },
  { name: 'script', debian: ['bsdutils'] },
  { name: 'systemd-analyze', debian: ['systemd'] },
];
const forMainPaths = [
  { name: 'cc', debian: ['gcc', 'libc6-dev'] },
  { name: 'make', debian: ['make'] },
];
const forPools = [
  { name: 'pgbouncer-13', debian: [], debian13: 'proxies' },
  { name: 'haproxy-13', debian: [], debian13: 'proxies' },
];
const forApplications = [
  ...forPools,
  { name: 'python3-13', debian: [], debian13: 'drivers' },
  { name: 'java-13', debian: [], debian13: 'drivers' },
];
const forServers = [
  { name: 'nft', debian: ['nftables'], path: 'usr/sbin/nft' },
  { name: 'mkfs.xfs', debian: ['xfsprogs'], path: 'sbin/mkfs.xfs' },
  { name: 'xfs_io', debian: ['xfsprogs'], path: 'usr/sbin/xfs_io' },
  { name: 'pgbouncer', debian: ['pgbouncer'], path: 'usr/sbin/pgbouncer' },
  { name: 'haproxy', debian: ['haproxy'], path: 'usr/sbin/haproxy' },
  ...forPools,
  { name: 'prometheus', debian: ['prometheus'], path: 'usr/bin/prometheus' },
  { name: 'pgbackrest', debian: ['pgbackrest'], path: 'usr/bin/pgbackrest' },
  { name: 'pgbackrest-13', debian: [], debian13: 'backups', standsFor: 'pgbackrest' },
  // Debian 12's lacks `serve s3`.
  { name: 'rclone', debian: [], conda: 'rclone' },
  { name: 'patroni-13', debian: [], debian13: 'patroni' },
  { name: 'patronictl-13', debian: [], debian13: 'patroni' },
  { name: 'pg_config-managers', debian: ['postgresql'], managers: true },
  { name: 'etcd', debian: ['etcd-server'], path: 'usr/bin/etcd' },
  { name: 'chromium', debian: ['chromium', 'fonts-dejavu-core'], path: 'usr/lib/chromium/chromium' },
  { name: 'ip', debian: ['iproute2'], path: 'bin/ip' },
  { name: 'perl', debian: ['perl'] },
  { name: 'helm', debian: [], conda: 'kubernetes-helm=4' },
];
const forModel = [{ name: 'spin', debian: ['spin'], path: 'usr/bin/spin' }, ...forMainPaths];
const forFaults = [{ name: 'keepalived', debian: ['keepalived'], path: 'usr/sbin/keepalived' }];
const forPackages = [
  { name: 'lintian', debian: ['lintian'] },
  { name: 'rpmbuild', debian: ['rpm'] },
  { name: 'debootstrap', debian: ['debootstrap'] },
  { name: 'systemd-nspawn', debian: ['systemd-container'] },
];

const programsFor = {
  unit: forUnitTests,
  mainPaths: forMainPaths,
  servers: [...forUnitTests, ...forMainPaths, ...forServers],
  applications: forApplications,
  model: forModel,
  faults: forFaults,
  packages: forPackages,
};

/**
 * The programs that these files on real servers may need. A test or its fixture must name a program to look for it, so
 * no test is skipped for a program that is missing here. A set of Debian 13's packages comes whole.
 */
export function programsNamedBy(jobs) {
  const source = jobs.map(readWithFixtures).join('\n');
  const named = programsFor.servers.filter(({ name, standsFor = name }) =>
    new RegExp(`\\b${standsFor}\\b`).test(source),
  );
  const sets = named.flatMap(({ debian13 }) => debian13 ?? []);
  return programsFor.servers.filter((one) => named.includes(one) || sets.includes(one.debian13));
}

/** The main version on a system without PostgreSQL. */
export const fallbackMajor = 17;

const isOnPath = ({ name }) => process.env.PATH.split(delimiter).some((path) => existsSync(join(path, name)));

/**
 * build/, or a temporary folder if the servers' user cannot enter it. Root runs PostgreSQL as another user,
 * who may have no access to a clone in a folder such as /root.
 */
async function folderForPrograms() {
  const build = join(root, 'build');
  const owner = (await loadSource('process/default-owner')).ownerOfServers();
  if (owner === null) return build;
  const { uid, gid } = owner;
  if (spawnSync('test', ['-x', build], { uid, gid, cwd: '/' }).status === 0) return build;
  const folder = mkdtempSync('/var/tmp/pgkeeper-programs-');
  chmodSync(folder, 0o755);
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  console.log(`The user ${owner.name} cannot enter ${build}, so every run fetches its programs again.`);
  return folder;
}

/** A script that runs an unpacked program with the libraries that were unpacked with it. */
function launcherOf(program, files) {
  const folders = ['lib', 'usr/lib'].flatMap((name) => [name, `${name}/${machine()}-linux-gnu`]);
  // Chromium's libpulse looks for a library of its own by an absolute path.
  const libraries = [...folders, `${folders.at(-1)}/pulseaudio`].map((name) => join(files, name));
  return `#!/bin/sh
export LD_LIBRARY_PATH=${quoted(libraries.join(':'))}
export PYTHONPATH=${quoted(join(files, 'usr/lib/python3/dist-packages'))}
exec ${quoted(program)} "$@"
`;
}

/** Puts a launcher into `bin` for each of the programs that can be fetched. */
function fetchPrograms(programs, bin) {
  const files = join(dirname(bin), 'debian');
  const write = (name, script) => writeFileSync(join(bin, name), script, { mode: 0o755 });
  mkdirSync(bin, { recursive: true });
  const fromDebian = programs.filter(({ path }) => path !== undefined);
  const packages = [...new Set(fromDebian.flatMap(({ debian }) => debian))];
  if (packages.length > 0 && unpackDebianPackages(packages, files, { withDependencies: true }))
    for (const { name, path } of fromDebian) {
      // Newer releases have moved /bin and /sbin below /usr.
      const program = [join(files, path), join(files, 'usr', path)].find((file) => existsSync(file));
      if (program !== undefined) write(name, launcherOf(program, files));
    }
  const launch = (name, program) => writeLauncher(join(bin, name), [program]);
  const sets = {
    proxies: debian13Proxies,
    drivers: debian13Drivers,
    patroni: debian13Patroni,
    backups: debian13Backups,
  };
  for (const [set, install] of Object.entries(sets)) {
    const wanted = programs.filter(({ debian13 }) => debian13 === set);
    const folder = wanted.length === 0 ? null : install(join(dirname(bin), `debian-13-${set}`));
    if (folder !== null) for (const { name } of wanted) launch(name, join(folder, name.replace(/-13$/, '')));
  }
  for (const { name } of programs.filter(({ managers }) => managers)) {
    const folder = debianManagers(join(dirname(bin), 'managers'));
    if (folder !== null) launch(name, join(folder, 'pg_config'));
  }
  for (const { name, conda } of programs) {
    const folder = conda === undefined ? null : condaInstall(conda, join(dirname(bin), name));
    if (folder !== null) launch(name, join(folder, name));
  }
}

/** A launcher is broken if its program lacks a library or an interpreter, or if the clone was moved. */
function removeBrokenLaunchers(programs, bin) {
  for (const launcher of programs.map(({ name }) => join(bin, name))) {
    const { status } = spawnSync(launcher, ['--version'], { stdio: 'ignore', timeout: 30_000 });
    // These exit codes come from the shell or the dynamic linker.
    if (status === 126 || status === 127) rmSync(launcher);
  }
}

/** Provides the programs of one run, and collects what could not be provided. */
export class Programs {
  #folder;
  #missingPackages = new Set();
  /** The missing programs that this machine's Debian does not have. */
  #missingOthers = [];
  #lacksNode = false;
  /** The installations that `serverIn` has returned. */
  used = [];
  /** The result of `server`, by major version. */
  #servers = new Map();

  /**
   * Provides the programs of `kinds`, which has keys of `programsFor`, and those that the files of `jobs` name.
   * Sets PATH and PGKEEPER_TEST_PROGRAMS for all later child processes.
   */
  static async prepare(kinds, jobs = []) {
    const programs = new Programs();
    programs.#folder = await folderForPrograms();
    const bin = join(programs.#folder, 'programs', 'bin');
    process.env.PATH = [process.env.PATH, '/usr/sbin', '/sbin', bin].join(delimiter);
    process.env.PGKEEPER_TEST_PROGRAMS = programs.#folder;
    const needed = [...new Set([...kinds.flatMap((kind) => programsFor[kind]), ...programsNamedBy(jobs)])];
    const missing = () => needed.filter((one) => !isOnPath(one));
    removeBrokenLaunchers(needed, bin);
    const toFetch = missing();
    fetchPrograms(toFetch, bin);
    removeBrokenLaunchers(toFetch, bin);
    programs.#missingPackages = new Set(missing().flatMap(({ debian }) => debian));
    programs.#missingOthers = missing().filter(({ debian }) => debian.length === 0);
    return programs;
  }

  /** The PostgreSQL in `given`, the system's, or else one from conda-forge. Returns what `serverIn` does, or null. */
  async mainServer(given) {
    if (given !== undefined) return this.serverIn(resolve(given));
    const system = await systemServer();
    if (system !== null) return this.serverIn(system.binDirectory);
    // The tests of Debian's layout need the system's PostgreSQL.
    this.#missingPackages.add('postgresql');
    return this.server(fallbackMajor);
  }

  /** Like `mainServer`, but the version that new users install comes before the system's. */
  async currentServer(given) {
    return (given === undefined ? await this.server(currentMajor) : null) ?? this.mainServer(given);
  }

  /** Makes the tests, and all programs that they start, use the current Node.js. Without conda, they keep this one. */
  useCurrentNode() {
    if (Number.parseInt(process.versions.node, 10) >= currentNodeMajor) return;
    const place = join(this.#folder, 'programs', `node-${currentNodeMajor}`);
    const bin = condaInstall(`nodejs=${currentNodeMajor}`, place);
    if (bin === null) this.#lacksNode = true;
    else useNode(join(bin, 'node'));
  }

  /** Returns what `serverIn` does, or null. */
  async server(major) {
    if (!this.#servers.has(major)) {
      const binDirectory = await this.fetchServer(major);
      this.#servers.set(major, binDirectory === null ? null : await this.serverIn(binDirectory));
    }
    return this.#servers.get(major);
  }

  /** The bin folder, or null. A new major version reaches Debian's sid or experimental months before conda-forge. */
  async fetchServer(major) {
    if (major !== newestMajor) return condaServer(major, this.#folder);
    return (
      (await systemServer(newestMajor))?.binDirectory ??
      condaServer(newestMajor, this.#folder, { isOptional: true }) ??
      debianUnstableServer(newestMajor, join(this.#folder, 'servers', `debian-${newestMajor}`))
    );
  }

  /** The environment for Debian 13's PostgreSQL with the libraries of test/hosts/libraries, or null. */
  serverWithLibraries() {
    const server = debian13Server(join(this.#folder, 'programs', 'debian-13-server'));
    return server === null ? null : { ...server.environment, PGKEEPER_TEST_BIN: server.binDirectory };
  }

  /** Puts the programs of test/hosts/frameworks on PATH. Returns false if they cannot be had. */
  useFrameworks() {
    const folders = installFrameworks(join(this.#folder, 'programs'));
    if (folders !== null) process.env.PATH = [...folders, process.env.PATH].join(delimiter);
    return folders !== null;
  }

  /** The newest major version that can be had. */
  async newestMajor() {
    return (await this.server(newestMajor)) === null ? previousMajor : newestMajor;
  }

  /** The lines that say which version took the place of the newest. That fails no run. */
  substitutes() {
    if (this.#servers.get(newestMajor) !== null) return [];
    return [
      `Not tested on PostgreSQL ${newestMajor}: neither this system, conda-forge nor Debian gave it. ${previousMajor} took its place.`,
    ];
  }

  /** The installation in that folder, with the `environment` in which a test uses it. */
  async serverIn(binDirectory) {
    const installation = (await loadSource('process/find-postgres')).findPostgres(binDirectory);
    const environment = { PGKEEPER_TEST_BIN: binDirectory };
    this.used.push(installation);
    const isSystems = binDirectory.startsWith('/usr/lib/postgresql/');
    const newerTools = isSystems ? [] : [join(this.#folder, 'programs', 'debian-13-backups', 'launchers')];
    const tools = [toolsOf(binDirectory), ...newerTools].filter(existsSync);
    if (tools.length > 0) environment.PATH = [...tools, process.env.PATH].join(delimiter);
    // Only the compiled fixture can build the gate.
    if (binDirectory.startsWith(join(this.#folder, 'servers')))
      (await import('../../build/test/support/gate-module.js')).installGate(installation);
    if (!isSystems) return { ...installation, environment };
    const headers = debianServerHeaders(installation.major);
    if (headers === null) this.#missingPackages.add(`postgresql-server-dev-${installation.major}`);
    // extension/Makefile reads SERVER_HEADERS.
    else environment.SERVER_HEADERS = headers;
    return { ...installation, environment };
  }

  /** The lines that say how to get what is missing. Empty if nothing is. */
  advice() {
    const packages = [...this.#missingPackages].join(' ');
    const majors = [...this.#servers]
      .flatMap(([major, server]) => (server === null && major !== newestMajor ? [major] : []))
      .join(', ');
    const lines = [];
    if (majors !== '')
      lines.push(
        `Not tested on PostgreSQL ${majors}. That needs micromamba, mamba or conda, and access to conda-forge.`,
      );
    if (this.#lacksNode)
      lines.push(
        `Not tested on Node.js ${currentNodeMajor}. That needs micromamba, mamba or conda, and access to conda-forge.`,
      );
    for (const { name, debian13 } of this.#missingOthers)
      lines.push(
        debian13 === undefined
          ? `Some tests lacked ${name}. Install it, or micromamba, mamba or conda.`
          : `Some tests lacked ${name}. That needs apt, or Debian 13's program under that name on PATH.`,
      );
    if (packages !== '')
      lines.push(
        'Some tests lacked a program. On Debian, install the rest as root:',
        `  apt-get install --no-install-recommends ${packages}`,
      );
    return lines;
  }
}
