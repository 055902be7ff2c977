/** A real keepalived on every host of a fault scene, running deploy/keepalived.conf. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ownerOfServers } from '../../src/process/default-owner.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import type { FaultScene } from './fault-scene.js';
import type { Address } from './http-client.js';
import { shippedConfig } from './shipped-config.js';

export class TestKeepalived {
  /** The virtual IP, with PostgreSQL's port. */
  readonly address: Address;
  readonly #scene: FaultScene;
  readonly #children: readonly ChildProcess[];

  constructor(scene: FaultScene) {
    this.#scene = scene;
    const { host, port } = scene.master.server;
    this.address = { host: host.replace(/\d+$/, '100'), port };
    this.#children = scene.cluster.nodes.map(({ name }) => this.#start(name));
    atExit(() => this.#signal());
  }

  #start(name: string): ChildProcess {
    const { cluster, hosts } = this.#scene;
    const peers = cluster.nodes.filter((node) => node.name !== name).map(({ server }) => server.host);
    const path = join(cluster.node(name).server.folder, 'keepalived');
    // keepalived refuses a script in a folder that others may write to, but does not look at arguments.
    writeFileSync(`${path}.sh`, shippedConfig('keepalived-check.sh'));
    const config = shippedConfig('keepalived.conf')
      .replace(/10\.0\.0\.2\s+10\.0\.0\.3/, peers.join('\n'))
      .replace('/usr/share/pgkeeper/keepalived-check.sh', `${path}.sh`)
      .replace('/var/lib/postgresql/17/main', cluster.node(name).server.dataDirectory)
      .replace('script_user postgres', `script_user ${ownerOfServers()?.name}`)
      .replaceAll('10.0.0.100', this.address.host);
    writeFileSync(`${path}.conf`, config);
    const files = [`--use-file=${path}.conf`, `--pid=${path}.pid`, `--vrrp_pid=${path}-vrrp.pid`];
    const command = ['keepalived', '--dont-fork', '--vrrp', '--log-console', '--no-syslog', ...files];
    return spawn('ip', ['netns', 'exec', hosts.placeOf(name).namespace, ...command], { stdio: 'ignore' });
  }

  /** The nodes that have the virtual IP now. */
  holders(): readonly string[] {
    const { cluster, hosts } = this.#scene;
    const holds = (name: string) =>
      execFileSync('ip', ['-n', hosts.placeOf(name).namespace, 'addr', 'show', 'to', this.address.host])
        .length > 0;
    return cluster.nodes.map(({ name }) => name).filter(holds);
  }

  async stop(): Promise<void> {
    this.#signal();
    await until('keepalived has exited', () =>
      this.#children.every(({ exitCode, signalCode }) => exitCode !== null || signalCode !== null),
    );
  }

  /** SIGTERM, so that keepalived removes the address and ends its own child. */
  #signal(): void {
    for (const child of this.#children) child.kill('SIGTERM');
  }
}
