/** Benchmark case `reset`: what it costs a pool to reset the settings after each transaction. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { ConfiguredProxy } from '../support/configured-proxy.js';
import { startListeners } from '../support/haproxy.js';
import type { Figure } from './figure.js';

export async function measurePoolReset(cluster: TestCluster, runs: number): Promise<readonly Figure[]> {
  const { server } = cluster.node('n1');
  const proxy = await ConfiguredProxy.create();
  const login = `host=${proxy.pool.host} port=${proxy.pool.port} user=app password=app dbname=app`;
  const pgbench = (...args: readonly string[]) =>
    promisify(execFile)(join(server.installation.binDirectory, 'pgbench'), [...args, login]);
  const found = new Map<string, number[]>();
  await startListeners(cluster);
  await server.query(`create role app login password 'app'`);
  await server.query('create database app owner app');
  try {
    for (let run = 0; run < 2 * runs; run++) {
      const setting = `server_reset_query_always=${run % 2}`;
      await proxy.configure(server.conninfo(), '--apply', '--set', setting);
      await proxy.startPool();
      if (run === 0) await proxy.startHaproxy().then(() => pgbench('-i', '-s4', '-IdtGvp'));
      for (const script of ['select-only', 'tpcb-like']) {
        const name = `${script}, ${setting}, per second`;
        const tps = /tps = (\d+)/.exec(
          (await pgbench('-n', '-c8', '-j8', '-T4', '-Mprepared', '-b', script)).stdout,
        )?.[1];
        found.set(name, [...(found.get(name) ?? []), Number(tps)]);
      }
      await proxy.stop('pgbouncer-13');
    }
  } finally {
    proxy.remove();
  }
  return [...found].map(([name, values]) => ({ name, unit: 'times', values }));
}
