/** A cluster from `init` and `join` as a contender. */

import { setTimeout as delay } from 'node:timers/promises';
import { readStat } from '../../../src/process/process-stat.js';
import { childrenOf } from '../../../src/process/tcp-sockets.js';
import type { TestCluster } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { guardsOf } from '../../support/guards.js';
import type { Contender } from './contender.js';

/** A restarted server votes only once it has run for lease_ttl, which is below T. */
const minUptimeMs = 5000;

export class PgkeeperContender implements Contender {
  readonly name = 'pgkeeper';
  readonly periodMs = 1000;
  readonly etcdPids = [];
  readonly servers: readonly TestServer[];
  readonly #cluster: TestCluster;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
    this.servers = cluster.nodes.map(({ server }) => server);
  }

  /** Restarts the workers with `--handover`, which stands in for the handover of `systemctl stop`. */
  static async of(cluster: TestCluster): Promise<Contender> {
    const contender = new PgkeeperContender(cluster);
    for (const { worker } of cluster.nodes) {
      await worker.stop();
      contender.startMissingDaemons();
      await contender.untilReady();
    }
    return contender;
  }

  daemonPids({ name }: TestServer): readonly number[] {
    const node = this.#cluster.node(name);
    if (node.worker.pid === null || !node.worker.isRunning()) throw new Error(`${name} has no worker`);
    const shells = childrenOf(node.worker.pid).filter((pid) => readStat(pid)?.name === 'sh');
    return [node.worker.pid, ...guardsOf(node), ...shells];
  }

  async endDaemon({ name }: TestServer, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const { worker } = this.#cluster.node(name);
    await (signal === 'SIGKILL' ? worker.kill() : worker.stop(120_000));
  }

  startMissingDaemons(): void {
    for (const { worker } of this.#cluster.nodes) if (!worker.isRunning()) worker.start(['--handover']);
  }

  async switchover(master: TestServer): Promise<void> {
    await master.query('select pgkeeper.switchover()');
  }

  async untilReady(): Promise<TestServer> {
    const master = await until('pgkeeper has a master', () => this.#cluster.master());
    await this.#cluster.untilSettled(master.name);
    for (const server of this.servers)
      for (const { start } of await server.poll<{ start: Date }>(
        'select pg_postmaster_start_time() as start',
      ))
        await delay(Math.max(0, new Date(start).getTime() + minUptimeMs - Date.now()));
    return master.server;
  }
}
