/** `pgkeeper connect` in the foreground, on free ports of 127.0.0.1. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { childrenOf } from '../../src/process/tcp-sockets.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import { environment, program } from './command-line.js';

export class LocalAddress {
  readonly folder = makeTestFolder();
  readonly tokenFile = join(this.folder, 'token');
  readonly ports: { readonly write: number; readonly read: number; readonly pool: number };
  /** Since the last start. */
  log = '';
  #child: ChildProcess | null = null;

  private constructor(write: number, read: number, pool: number) {
    this.ports = { write, read, pool };
    atExit(() => this.remove());
  }

  /** `haproxy` names the program of the tests that it is to run. */
  static async create(token: string, haproxy = 'haproxy-13'): Promise<LocalAddress> {
    const port = () => freePort('127.0.0.1');
    const address = new LocalAddress(await port(), await port(), await port());
    writeFileSync(address.tokenFile, `${token}\n`);
    const path = execFileSync('sh', ['-c', `command -v ${haproxy}`], { encoding: 'utf8' }).trim();
    symlinkSync(path, join(address.folder, 'haproxy'));
    return address;
  }

  get variables(): Record<string, string> {
    return { PATH: `${this.folder}:${process.env['PATH']}`, XDG_STATE_HOME: this.folder };
  }

  argumentsFor(hosts: string): string[] {
    const ports = Object.entries(this.ports).map(([name, port]) => `--${name}-port=${port}`);
    return ['connect', hosts, '--token-file', this.tokenFile, ...ports];
  }

  get savedList(): string {
    return join(this.folder, `pgkeeper/connect-127.0.0.1-${this.ports.write}/nodes.json`);
  }

  async start(hosts: string): Promise<void> {
    const child = spawn(process.execPath, [program, ...this.argumentsFor(hosts)], {
      env: environment(this.variables),
    });
    [this.#child, this.log] = [child, ''];
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
      });
    await until(
      'connect listens',
      () => child.exitCode !== null || this.log.includes('leads to the master'),
      60_000,
    );
    assert.equal(child.exitCode, null, this.log);
  }

  async untilLogged(pattern: RegExp, from = 0): Promise<void> {
    await until(`connect logs ${pattern}`, () => pattern.test(this.log.slice(from)), 60_000, 100);
  }

  /** Returns the exit code. */
  async stop(): Promise<number | null> {
    const child = this.#child;
    return child?.kill('SIGTERM') ? (await once(child, 'close'))[0] : null;
  }

  /** Of the command, and of HAProxy's processes. */
  get pids(): readonly number[] {
    const below = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(below)];
    const child = this.#child;
    return child?.pid === undefined || child.exitCode !== null || child.signalCode !== null
      ? []
      : below(child.pid);
  }

  remove(): void {
    for (const pid of this.pids) process.kill(pid, 'SIGKILL');
    this.#child = null;
    rmSync(this.folder, { recursive: true, force: true });
  }
}
