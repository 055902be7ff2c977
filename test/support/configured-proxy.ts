/** HAProxy and PgBouncer on loopback or on a host of `Hosts`, which run the unedited files of `pgkeeper proxy-config`. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import pg from 'pg';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import { pgkeeper } from './command-line.js';
import type { Place } from './hosts.js';
import type { Address } from './http-client.js';

const loopback = '127.0.0.1';

export interface ProxyReport {
  readonly files: readonly string[];
  readonly changed: readonly string[];
  readonly pool_registered: boolean;
  readonly applied: readonly string[];
  readonly needs: readonly string[];
  readonly warnings: readonly string[];
}

export class ConfiguredProxy {
  readonly write: Address;
  readonly read: Address;
  readonly pool: Address;
  readonly folder = makeTestFolder();
  /** Of both programs. */
  log = '';
  readonly #children = new Map<string, ChildProcess>();
  readonly #place: Place | null;

  private constructor(write: number, read: number, pool: number, place: Place | null = null) {
    const host = place?.host ?? loopback;
    this.#place = place;
    [this.write, this.read, this.pool] = [
      { host, port: write },
      { host, port: read },
      { host, port: pool },
    ];
    atExit(() => this.remove());
  }

  static async create(): Promise<ConfiguredProxy> {
    return new ConfiguredProxy(await freePort(loopback), await freePort(loopback), await freePort(loopback));
  }

  /** With the usual ports. */
  static on(place: Place): ConfiguredProxy {
    return new ConfiguredProxy(5000, 5001, 6432, place);
  }

  async configure(conninfo: string, ...more: readonly string[]): Promise<ProxyReport> {
    const ports = (['write', 'read', 'pool'] as const).flatMap((one) => [
      `--${one}-port`,
      String(this[one].port),
    ]);
    const args = ['proxy-config', '--out', this.folder, '--pooler', '--json', '-d', conninfo];
    const bind = this.#place === null ? [] : ['--bind', this.#place.host];
    const { code, out, err } = await pgkeeper([...args, ...ports, ...bind, ...more]);
    assert.equal(code, 0, err);
    return JSON.parse(out);
  }

  startHaproxy(program = 'haproxy'): Promise<void> {
    return this.#start(program, ['-db', '-f', join(this.folder, 'haproxy.cfg')], this.write);
  }

  startPool(): Promise<void> {
    return this.#start('pgbouncer-13', [join(this.folder, 'pgbouncer.ini')], this.pool);
  }

  async #start(program: string, args: readonly string[], address: Address): Promise<void> {
    const { uid, gid } =
      statSync(join(this.folder, 'userlist.txt'), { throwIfNoEntry: false }) ?? statSync(this.folder);
    const asOwner = ['setpriv', `--reuid=${uid}`, `--regid=${gid}`, '--clear-groups', program, ...args];
    const child =
      this.#place === null
        ? spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], uid, gid, cwd: '/' })
        : spawn('ip', ['netns', 'exec', this.#place.namespace, ...asOwner], { cwd: '/' });
    this.#children.set(program, child);
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
      });
    await until(`${program} listens`, async () => {
      const socket = connect(address);
      return once(socket, 'connect').finally(() => socket.destroy());
    }).catch((error: unknown) => assert.fail(`${error}\n${this.log}`));
  }

  async stop(program: string): Promise<void> {
    const child = this.#children.get(program);
    if (child?.kill('SIGKILL')) await once(child, 'exit');
  }

  /** Of the programs that were started. */
  get pids(): readonly number[] {
    return [...this.#children.values()].flatMap(({ pid }) => pid ?? []);
  }

  signal(program: 'haproxy' | 'pgbouncer-13', signal: NodeJS.Signals): void {
    this.#children.get(program)?.kill(signal);
  }

  /** A session through the pool. Each role of the tests has its name for a password. */
  async connect(user = 'app', more: pg.ClientConfig = {}): Promise<pg.Client> {
    const client = new pg.Client({
      ...this.pool,
      user,
      password: user,
      database: 'postgres',
      connectionTimeoutMillis: 30_000,
      ...more,
    });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  remove(): void {
    for (const child of this.#children.values()) child.kill('SIGKILL');
    rmSync(this.folder, { recursive: true, force: true });
  }
}
