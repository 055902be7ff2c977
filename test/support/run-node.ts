/** A node that is one `pgkeeper run`, as a plain process. With root, it has a network namespace of its own. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { textOf } from '../../src/process/text-of.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { environment, program, shortUpkeep } from './command-line.js';
import { killGuardsIn } from './guards.js';
import type { Place } from './hosts.js';
import { installation, keepalive, SetupHost } from './setup-host.js';

export class RunNode {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly server: SetupHost;
  /** The output of all its runs, and where that of the last one begins. */
  log = '';
  /** The program of its next start. */
  program = program;
  #begin = 0;
  readonly #place: Place;
  readonly #shared: Record<string, string>;
  #child: ChildProcess | null = null;
  #ended: Promise<number | null> = Promise.resolve(null);

  constructor(folder: string, name: string, place: Place, shared: Record<string, string>) {
    [this.name, this.host, this.port] = [name, place.host, place.port];
    this.#place = place;
    const volume = freshFolder(folder, name);
    this.server = new SetupHost(volume, 'data', place.namespace);
    this.#shared = { ...shared, PGDATA: this.server.data, PGKEEPER_NAME: name };
  }

  get address(): string {
    return `${this.host}:${this.port}`;
  }

  get lastLog(): string {
    return this.log.slice(this.#begin);
  }

  start(variables: Record<string, string> = {}, ...flags: readonly string[]): Promise<number | null> {
    const settings = [
      '--set',
      keepalive,
      '--set',
      'pg_keeper.keepalive_count=3',
      '--set',
      'shared_buffers=16MB',
    ];
    const args = [
      'netns',
      'exec',
      this.#place.namespace,
      process.execPath,
      this.program,
      'run',
      ...settings,
      ...flags,
    ];
    const defaults = {
      ...shortUpkeep,
      TESTBED_NODE: this.server.data,
      PGKEEPER_BIN_DIRECTORY: installation.binDirectory,
    };
    const child = spawn('ip', args, {
      env: environment({ ...defaults, ...this.#shared, ...variables }),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#begin = this.log.length;
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (this.log += chunk));
    this.#child = child;
    // The last lines may arrive after the exit. A guard that outlives the process would keep 'close' from coming.
    this.#ended = once(child, 'exit').then(
      ([code]) => new Promise((resolve) => setTimeout(resolve, 100, code)),
    );
    return this.#ended;
  }

  stop(): Promise<number | null> {
    this.#child?.kill('SIGTERM');
    return this.#ended;
  }

  /** Kills all its processes, as the end of a container does. */
  async kill(): Promise<void> {
    this.#child?.kill('SIGKILL');
    this.killWorker();
    killGuardsIn(this.server.data);
    await this.server.switchOff();
    await this.#ended;
  }

  killWorker(): void {
    const pids = spawnSync('ip', ['netns', 'pids', this.#place.namespace], { encoding: 'utf8' }).stdout.split(
      '\n',
    );
    const isWorker = (pid: string) =>
      /^pg_keeper: (?!guard)|\0(worker|join)\0/.test(textOf(`/proc/${pid}/cmdline`));
    for (const pid of pids.filter((one) => one !== '' && isWorker(one))) process.kill(Number(pid), 'SIGKILL');
  }

  emptyVolume(): void {
    rmSync(this.server.data, { recursive: true, force: true });
  }

  /** Changes with the name, size, mode or time of any file in the data directory. */
  fingerprint(): string {
    const names = readdirSync(this.server.data, { recursive: true, encoding: 'utf8' }).sort();
    const stats = ['.', ...names]
      .map((name) => statSync(join(this.server.data, name)))
      .map(({ size, mtimeMs, mode }) => [size, mtimeMs, mode]);
    return createHash('sha256')
      .update(JSON.stringify([names, stats]))
      .digest('hex');
  }

  async answers(path: string): Promise<number | null> {
    const response = await fetch(`http://${this.host}:8008${path}`, {
      signal: AbortSignal.timeout(3000),
    }).catch(() => null);
    return response?.status ?? null;
  }
}
