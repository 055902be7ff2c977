/**
 * Debian hosts with systemd as PID 1: systemd-nspawn containers on a bridge of their own. `npm run hosts` builds
 * their image. A power cut takes the link down and kills every process, but keeps the page cache.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import type { Outcome } from './packaging.js';

export const network = '10.82.0';
const bridge = 'pgkh-br';
/** systemd-nspawn exits with this code when its host reboots. */
const rebootCode = 133;
const cgroupRoots = ['/sys/fs/cgroup/systemd', '/sys/fs/cgroup/unified', '/sys/fs/cgroup'].filter((path) =>
  existsSync(join(path, 'cgroup.procs')),
);

const ip = (words: string) => execFileSync('ip', words.split(' '), { stdio: 'pipe' });
const tryIp = (words: string) => spawnSync('ip', words.split(' '));

export class SystemdHost {
  readonly name: string;
  host: string;
  readonly port = 5432;
  readonly #number: number;
  readonly #folder: string;
  readonly #namespace: string;
  #container: ChildProcess | null = null;

  constructor(number: number, folder: string, prefix: string) {
    this.name = `${prefix}${number}`;
    this.host = `${network}.${number}`;
    this.#number = number;
    this.#folder = folder;
    this.#namespace = `pgkh-${number}`;
  }

  get #root() {
    return join(this.#folder, this.name);
  }

  get #cgroups() {
    return cgroupRoots.map((root) => join(root, this.#namespace));
  }

  /** Runs a program of this machine in the host's network. */
  get inNetwork() {
    return ['ip', 'netns', 'exec', this.#namespace] as const;
  }

  /** The pid of the host's systemd. */
  get #init() {
    const pid = this.#container?.pid;
    const children = readFileOrEmpty(`/proc/${pid}/task/${pid}/children`).trim().split(' ');
    return children.find((child) => readFileOrEmpty(`/proc/${child}/comm`).trim() === 'systemd') ?? null;
  }

  /** Also replaces a host whose power is cut. */
  async create(image: string) {
    execFileSync('rm', ['-rf', '--one-file-system', this.#root]);
    execFileSync('cp', ['-a', image, this.#root]);
    writeFileSync(join(this.#root, 'etc/machine-id'), `${randomUUID().replaceAll('-', '')}\n`);
    writeFileSync(join(this.#root, 'etc/hostname'), `${this.name}\n`);
    writeFileSync(join(this.#root, 'etc/hosts'), `127.0.0.1 localhost\n${this.host} ${this.name}\n`);
    await this.powerOn();
  }

  /** Copies a file or a folder of this machine to `path` on the host. */
  async receive(source: string, path: string) {
    await promisify(execFile)('cp', ['-aT', source, join(this.#root, path)]);
  }

  async powerOn() {
    const namespace = this.#namespace;
    ip(`netns add ${namespace}`);
    ip(
      `link add ${namespace} type veth peer name eth0 address 02:82:00:00:00:0${this.#number} netns ${namespace}`,
    );
    ip(`link set ${namespace} master ${bridge} up`);
    for (const words of [`addr add ${this.host}/24 dev eth0`, 'link set lo up', 'link set eth0 up'])
      ip(`-n ${namespace} ${words}`);
    this.#boot();
    await this.untilBooted();
  }

  #boot() {
    this.#removeCgroups();
    for (const path of this.#cgroups) mkdirSync(path, { recursive: true });
    const enter = this.#cgroups.map((path) => `echo $$ > ${path}/cgroup.procs; `).join('');
    const options = [
      ...'--boot --quiet --register=no --keep-unit --console=pipe --resolv-conf=off --link-journal=no'.split(
        ' ',
      ),
      `--machine=${this.#namespace}`,
      `--hostname=${this.name}`,
      `--network-namespace-path=/run/netns/${this.#namespace}`,
      `--bind=${join(this.#folder, 'share')}:/srv/share`,
      `--directory=${this.#root}`,
    ];
    const container = spawn('sh', ['-c', `${enter}exec systemd-nspawn "$@"`, 'sh', ...options], {
      stdio: 'ignore',
    });
    this.#container = container;
    container.unref();
    container.once('exit', (code) => code === rebootCode && this.#container === container && this.#boot());
  }

  #removeCgroups() {
    for (const path of this.#cgroups)
      spawnSync('find', [path, '-depth', '-type', 'd', '-exec', 'rmdir', '{}', '+']);
  }

  async untilBooted() {
    const isUp = async () =>
      /^(running|degraded)/.test((await this.attempt('systemctl is-system-running')).text);
    await until(`${this.name} has booted`, isUp, 120_000);
  }

  async reboot() {
    const before = this.#container;
    await this.attempt('systemctl reboot');
    await until(`${this.name} has shut down`, () => this.#container !== before, 180_000);
    await this.untilBooted();
  }

  /** Replaces the host's address, also in its /etc/hosts. From any subnet, it still reaches this machine's first address. */
  async moveTo(address: string) {
    const { host: old, name } = this;
    await this.run(`set -e; ip address del ${old}/24 dev eth0; ip address add ${address}/24 dev eth0
      ip route replace ${network}.254 dev eth0
      sed -i 's/^${old} ${name}$/${address} ${name}/' /etc/hosts`);
    this.host = address;
  }

  /** Cuts this host off from all others and from the clients, or connects it again. */
  setLink(state: 'up' | 'down') {
    ip(`link set ${this.#namespace} ${state}`);
  }

  cutPower() {
    const [init, container] = [this.#init, this.#container];
    this.#container = null;
    tryIp(`link del ${this.#namespace}`);
    if (init !== null) process.kill(Number(init), 'SIGKILL');
    else container?.kill('SIGKILL');
    // This also runs at exit, so it waits without the event loop.
    const isAlive = () => /^\d+ \(.*\) [^ZX]/s.test(readFileOrEmpty(`/proc/${container?.pid}/stat`));
    for (let tries = 0; tries < 300 && isAlive(); tries++) spawnSync('sleep', ['0.1']);
    tryIp(`netns del ${this.#namespace}`);
    this.#removeCgroups();
  }

  /** Runs a shell script as root. */
  attempt(script: string): Promise<Outcome> {
    const environment = [
      'PATH=/usr/sbin:/usr/bin',
      'HOME=/root',
      'LANG=C.UTF-8',
      'DEBIAN_FRONTEND=noninteractive',
    ];
    const args = ['--all', '--root', '--wd', `--target=${this.#init}`, 'env', '-i', ...environment];
    return new Promise((resolve) => {
      const child = execFile(
        'nsenter',
        [...args, 'sh', '-c', script],
        { timeout: 600_000 },
        (_, stdout, stderr) => resolve({ status: child.exitCode, text: `${stdout}${stderr}` }),
      );
      child.stdin?.end();
    });
  }

  /** Like `attempt`, but the script must succeed. */
  async run(script: string) {
    const { status, text } = await this.attempt(script);
    assert.equal(status, 0, `on ${this.name}: ${script}\n${text}`);
    return text.trim();
  }
}

/** Gives this machine an address in a further subnet of the hosts' bridge, such as 10.82.1. */
export const addSubnet = (subnet: string) => void ip(`addr add ${subnet}.254/24 dev ${bridge}`);

/** Boots `count` hosts, and removes them when the process exits. `share` is /srv/share on each. */
export async function bootHosts(count: number, prefix = 'n') {
  const image = process.env['PGKEEPER_HOSTS_IMAGE'];
  assert.ok(image !== undefined, 'run this with npm run hosts');
  const folder = mkdtempSync('/var/tmp/pgkeeper-hosts-');
  const share = join(folder, 'share');
  mkdirSync(share);
  chmodSync(share, 0o755);
  const hosts = Array.from({ length: count }, (_, i) => new SystemdHost(i + 1, folder, prefix));
  const further: SystemdHost[] = [];
  // This fails if another run has the bridge, before anything of that run is removed.
  ip(`link add ${bridge} address 02:82:00:00:00:fe type bridge`);
  atExit(() => {
    for (const host of [...hosts, ...further]) host.cutPower();
    tryIp(`link del ${bridge}`);
    spawnSync('rm', ['-rf', '--one-file-system', folder]);
  });
  ip(`addr add ${network}.254/24 dev ${bridge}`);
  ip(`link set ${bridge} up`);
  await Promise.all(hosts.map((host) => host.create(image)));
  /** Boots a further host, whose address ends in `number`. */
  const addHost = async (number: number) => {
    const host = new SystemdHost(number, folder, prefix);
    further.push(host);
    await host.create(image);
    return host;
  };
  return { hosts, share, addHost };
}
