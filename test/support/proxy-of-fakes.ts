/** A real HAProxy with the file of `proxy-config`, in front of fake nodes. */
import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { type HaproxyPlan, haproxyCfg } from '../../src/proxy/files/haproxy-cfg.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import type { FakeNode } from './fake-node.js';

const host = '127.0.0.1';

export function folderFor(context: TestContext): string {
  const folder = makeTestFolder();
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** The node that a new connection reaches; '' if HAProxy closes it. Rejects if it hangs. */
function nameAt(port: number): Promise<string> {
  const socket = connect(port, host);
  socket.setTimeout(60_000, () => socket.destroy(new Error('no answer')));
  socket.write('?');
  return text(socket).catch((error: NodeJS.ErrnoException) =>
    error.code === undefined ? Promise.reject(error) : '',
  );
}

export class ProxyOfFakes {
  readonly plan: HaproxyPlan;
  log = '';
  readonly #master: ChildProcess;

  private constructor(program: string, path: string, plan: HaproxyPlan) {
    this.plan = plan;
    // As under systemd, a master process keeps the ports through a reload.
    this.#master = spawn(program, ['-W', '-db', '-f', path], {
      stdio: ['ignore', 'pipe', 'ignore'],
      detached: true,
    });
    this.#master.stdout?.on('data', (chunk) => {
      this.log += chunk;
    });
  }

  /** The end of the test also removes the nodes. */
  static async start(
    context: TestContext,
    program: string,
    nodes: readonly FakeNode[],
    options: Partial<HaproxyPlan> = {},
  ): Promise<ProxyOfFakes> {
    const ports = { writePort: await freePort(host), readPort: await freePort(host) };
    const usual = { heading: [], bind: host, failoverMs: 15_000, checkMs: 100 };
    const plan = { ...usual, ...ports, nodes: nodes.map(({ place }) => place), ...options };
    const path = join(folderFor(context), 'haproxy.cfg');
    writeFileSync(path, haproxyCfg(plan).replaceAll(`${host}:1 `, `${host}:${await freePort(host)} `));
    const proxy = new ProxyOfFakes(program, path, plan);
    context.after(() => {
      for (const node of nodes) node.remove();
      const { pid } = proxy.#master;
      if (pid !== undefined) process.kill(-pid, 'SIGKILL');
    });
    await until('HAProxy runs', () => nodes.every(({ probes }) => probes > 0));
    return proxy;
  }

  write(): Promise<string> {
    return nameAt(this.plan.writePort);
  }

  read(): Promise<string> {
    return nameAt(this.plan.readPort);
  }

  /** Returns when the new process has seen that `standby` is not master. */
  async reload(standby: FakeNode): Promise<void> {
    const from = this.log.length;
    this.#master.kill('SIGUSR2');
    await until('HAProxy has reloaded', () => this.log.includes(`write/${standby.place.name} is DOWN`, from));
  }
}
