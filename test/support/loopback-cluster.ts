/** Three nodes on loopback that a test sets up with `init` and `join`, as a user would. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import type { Outcome } from './command-line.js';
import { withLogs } from './safety.js';
import { keepalive, SetupHost, setupFolder } from './setup-host.js';

export async function succeeds(outcome: Promise<Outcome>): Promise<Outcome> {
  const { code, out, err } = await outcome;
  assert.equal(code, 0, out + err);
  return { code, out, err };
}

export class LoopbackCluster {
  readonly folder: string;
  readonly n1: SetupHost;
  readonly n2: SetupHost;
  readonly n3: SetupHost;
  readonly hosts: readonly SetupHost[];
  readonly #passfile: string;
  readonly #ports = new Map<SetupHost, number>();

  constructor(folder = setupFolder()) {
    this.folder = folder;
    this.n1 = new SetupHost(folder, 'n1');
    this.n2 = new SetupHost(folder, 'n2');
    this.n3 = new SetupHost(folder, 'n3');
    this.hosts = [this.n1, this.n2, this.n3];
    this.#passfile = join(folder, 'secret', 'pgpass');
  }

  portOf(host: SetupHost): number {
    return this.#ports.get(host) ?? assert.fail(`${host.name} has no port yet`);
  }

  conninfoOf(host: SetupHost): string {
    return `host=127.0.0.1 port=${this.portOf(host)} dbname=postgres user=pgkeeper passfile=${this.#passfile}`;
  }

  /** That of the role pgkeeper. */
  get password(): string {
    return readFileSync(this.#passfile, 'utf8').trim().split(':').at(-1) ?? '';
  }

  async choosePort(host: SetupHost): Promise<number> {
    if (!this.#ports.has(host)) this.#ports.set(host, await freePort('127.0.0.1'));
    return this.portOf(host);
  }

  async #place(host: SetupHost): Promise<readonly string[]> {
    return ['--host', '127.0.0.1', '--port', String(await this.choosePort(host))];
  }

  async init(...more: readonly string[]): Promise<Outcome> {
    const own = ['--passfile', this.#passfile, '--set', keepalive, '--set', 'shared_buffers=16MB'];
    return this.n1.setUp('init', ...(await this.#place(this.n1)), ...own, ...more);
  }

  async join(host: SetupHost, ...more: readonly string[]): Promise<Outcome> {
    const from = ['--from', `127.0.0.1:${this.portOf(this.n1)}`, '--password-file', this.#passfile];
    return host.setUp('join', ...(await this.#place(host)), ...from, ...more);
  }

  /** Runs a command that connects to this node as the workers do. */
  run(host: SetupHost, ...args: readonly string[]): Promise<Outcome> {
    return host.run([...args, '-d', this.conninfoOf(host)]);
  }

  /** Waits until a node other than `old` is master, and both standbys are synchronous. */
  untilWhole(old?: SetupHost): Promise<SetupHost> {
    const sql = `select from pg_stat_replication where state = 'streaming' and sync_state <> 'async'`;
    const find = async (): Promise<SetupHost | null> => {
      for (const host of this.hosts)
        if (host !== old && (await host.query(sql).catch(() => [])).length === 2) return host;
      return null;
    };
    return until('two standbys are synchronous', find, 90_000);
  }

  /** A test that shows the workers' logs if it fails. */
  step(title: string, body: () => Promise<void>): void {
    test(title, () =>
      body().catch((error: unknown) => {
        throw withLogs(error, this.hosts.map((host) => host.workerLog).join(''));
      }),
    );
  }

  async remove(): Promise<void> {
    await Promise.all(this.hosts.map((host) => host.remove()));
    rmSync(this.folder, { recursive: true, force: true });
  }
}
