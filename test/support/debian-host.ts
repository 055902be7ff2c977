/**
 * A clean Debian 12 with PostgreSQL, made by debootstrap and booted with systemd-nspawn. It has no Node.js and
 * no network but its own loopback. Its mounts are in its own namespace, and end with it.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import { attempt, isInstalled, type Outcome, scratchFolder, succeed } from './packaging.js';

const packages = 'postgresql,systemd,systemd-sysv,dbus';

/** Why this machine cannot run such a host, or null if it can. */
export function whyNoDebianHost(): string | null {
  if (process.getuid?.() !== 0) return 'it needs root';
  const missing = ['debootstrap', 'systemd-nspawn', 'nsenter'].filter((name) => !isInstalled(name));
  return missing.length === 0 ? null : `not installed: ${missing.join(', ')}`;
}

export class DebianHost {
  readonly #root: string;
  readonly #container: ChildProcess;
  #log = '';

  private constructor(root: string) {
    this.#root = root;
    const options = ['--boot', '--quiet', '--register=no', '--keep-unit', '--private-network'];
    this.#container = spawn('systemd-nspawn', [...options, '--console=pipe', '--directory', root]);
    for (const stream of [this.#container.stdout, this.#container.stderr])
      stream?.on('data', (chunk) => {
        this.#log += chunk;
      });
    atExit(() => this.#container.kill('SIGTERM'));
  }

  /** PGKEEPER_TEST_DEBIAN_ROOT may name the result of the same debootstrap, which is then copied. */
  static async boot(): Promise<DebianHost> {
    // /var/tmp, because TMPDIR may be in memory, and may forbid the device files that debootstrap makes.
    const root = join(scratchFolder('/var/tmp'), `pgkeeper-test-${process.pid}`);
    const prepared = process.env['PGKEEPER_TEST_DEBIAN_ROOT'];
    if (prepared !== undefined) succeed('cp', ['-a', prepared, root]);
    else succeed('debootstrap', ['--variant=minbase', `--include=${packages}`, 'bookworm', root]);
    const host = new DebianHost(root);
    try {
      const isUp = () => /^(running|degraded)/.test(host.attempt('systemctl is-system-running').text);
      await until('systemd has booted', isUp, 60_000, 500);
    } catch (error) {
      await host.shutDown();
      throw new Error(`the container did not boot:\n${host.#log}`, { cause: error });
    }
    return host;
  }

  /** Copies a file to the host, and returns its path there. */
  upload(file: string): string {
    const path = join('/srv', basename(file));
    copyFileSync(file, join(this.#root, path));
    return path;
  }

  /** Runs a shell script on the host, as root. */
  attempt(script: string): Outcome {
    return attempt('nsenter', this.#enter(script));
  }

  /** Like `attempt`, but the script must succeed. Returns its output. */
  run(script: string): string {
    return succeed('nsenter', this.#enter(script));
  }

  async shutDown(): Promise<void> {
    if (this.#container.exitCode !== null || this.#container.signalCode !== null) return;
    const ended = once(this.#container, 'exit');
    const init = this.#init();
    // The end of a PID namespace's first process ends all its other processes.
    if (init === null) this.#container.kill('SIGKILL');
    else process.kill(init, 'SIGKILL');
    await ended;
  }

  /** The pid of the container's systemd: the child of systemd-nspawn that is pid 1 of its namespace. */
  #init(): number | null {
    const children = attempt('pgrep', ['-P', String(this.#container.pid)]).text.split('\n');
    const init = children.find((pid) => /^NSpid:.*\d\t1$/m.test(readFileOrEmpty(`/proc/${pid}/status`)));
    return init === undefined ? null : Number(init);
  }

  #enter(script: string): readonly string[] {
    const init = this.#init();
    // Before its last step of setup, that process is still systemd-nspawn, and sees this machine's files.
    if (init === null || readFileOrEmpty(`/proc/${init}/comm`).trim() !== 'systemd')
      throw new Error('the container does not run');
    const environment = ['env', '-i', 'PATH=/usr/sbin:/usr/bin', 'LANG=C.UTF-8'];
    return ['--all', '--root', '--wd', '--target', String(init), ...environment, 'sh', '-ec', script];
  }
}
