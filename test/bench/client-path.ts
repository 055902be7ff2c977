/** Benchmark case `path`: what an HAProxy and a PgBouncer for each of three nodes cost, against a client without them. */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { auditRows, writesTable } from '../../src/testbed/writer.js';
import { ConfiguredProxy } from '../support/configured-proxy.js';
import type { Address } from '../support/http-client.js';
import { PooledWriter } from '../support/pgbouncer.js';
import { type Figure, median, merged, type Ratio, type Results } from './figure.js';
import { lostRows } from './outages.js';
import { createPgbenchTables, rateWith } from './pgbench.js';
import { initTimes, type Site } from './site.js';
import { WithPgkeeper } from './with-pgkeeper.js';

const targets = { crash: 1.4, switchover: 1.5 };
const pgbenchRounds = 3;
const pgbenchLoads = {
  'SELECT, 1 client': ['-S', '-c1'],
  'SELECT, 8 clients': ['-S', '-c8', '-j2'],
  'writes, 8 clients': ['-N', '-c8', '-j2'],
};

const loginAt = ({ host, port }: Address): string =>
  `host=${host} port=${port} user=app password=app dbname=postgres`;

export async function measureClientPath(site: Site, runs: number): Promise<Results> {
  const cluster = await site.installed({ hasGate: true });
  const proxies = [
    await ConfiguredProxy.create(),
    await ConfiguredProxy.create(),
    await ConfiguredProxy.create(),
  ] as const;
  try {
    await startProxies(cluster, proxies);
    const rates = await measureTransactions(cluster, proxies[0]);
    const { ratios, figures } = await measureWaits(site, cluster, proxies, runs);
    return { ratios, figures: [...figures, ...rates] };
  } finally {
    for (const proxy of proxies) proxy.remove();
  }
}

export async function startProxies(cluster: TestCluster, proxies: readonly ConfiguredProxy[]): Promise<void> {
  const { server } = cluster.node('n1');
  // `changeSettings` would replace the times of `init` by the testbed's.
  for (const node of cluster.nodes)
    await node.server.query(
      `alter system set pg_keeper.http_listen = '${server.host}:${await freePort(server.host)}'`,
    );
  await server.query(`create role app login password 'app'`);
  await server.query(`grant create on schema public to app; grant insert on ${writesTable} to app`);
  for (const node of cluster.nodes) {
    appendFileSync(join(node.server.dataDirectory, 'pg_hba.conf'), 'host all app all scram-sha-256\n');
    node.server.signalPostmaster('SIGHUP');
  }
  for (const proxy of proxies) {
    await proxy.configure(server.conninfo(), '--apply');
    await Promise.all([proxy.startHaproxy('haproxy-13'), proxy.startPool()]);
    const report = await proxy.configure(server.conninfo(), '--apply');
    if (!report.pool_registered) throw new Error(`the pool was not registered: ${JSON.stringify(report)}`);
  }
}

/** The two ways take turns, so that a change in the machine's speed affects both alike. */
async function measureTransactions(cluster: TestCluster, proxy: ConfiguredProxy): Promise<readonly Figure[]> {
  const { server } = cluster.node('n1');
  const rateAt = (address: Address, load: readonly string[]): Promise<number> =>
    rateWith(server, ['-n', '-T3', '-Mprepared', ...load, loginAt(address)]);
  await createPgbenchTables(server, loginAt(server));
  const figures: Figure[] = [];
  for (let round = 0; round < pgbenchRounds; round++)
    for (const [name, load] of Object.entries(pgbenchLoads)) {
      const [direct, pooled] = [await rateAt(server, load), await rateAt(proxy.pool, load)];
      figures.push(
        { name: `pgbench, ${name}: direct`, unit: '1/s', values: [direct] },
        { name: `pgbench, ${name}: through the pool`, unit: '1/s', values: [pooled] },
        {
          name: `pgbench, ${name}: the pool's share of the direct rate`,
          unit: '%',
          values: [(100 * pooled) / direct],
        },
      );
    }
  return merged(figures);
}

/** From the old master's last commit to the new master's first. Null unless the master has changed since then. */
function waitOf({ commits }: PooledWriter, since: number): number | null {
  const recent = commits.filter(({ at }) => at > since);
  const changed = recent.findIndex(({ server }) => server !== recent[0]?.server);
  const [last, first] = [recent[changed - 1], recent[changed]];
  return last === undefined || first === undefined ? null : first.at - last.at;
}

/** A client of each pool and a direct client write during the same events, so each run gives a pair. */
async function measureWaits(
  site: Site,
  cluster: TestCluster,
  proxies: readonly ConfiguredProxy[],
  runs: number,
): Promise<Results> {
  const keeper = new WithPgkeeper(site, cluster, initTimes);
  const writers = proxies.map((proxy, number) => {
    const writer = new PooledWriter(number);
    writer.pauseMs = 5;
    writer.start(proxy);
    return writer;
  });
  const events = ['crash', 'switchover'] as const;
  const all: {
    readonly event: string;
    readonly directMs: number;
    readonly pooledMs: number[];
    readonly errors: number;
  }[] = [];
  try {
    for (let run = 1; run <= runs; run++)
      for (const event of events) {
        const since = performance.now();
        const directMs = await keeper[event]();
        const pooledMs = await Promise.all(
          writers.map((writer) => until('the pool leads to the new master', () => waitOf(writer, since))),
        );
        const errors = writers.flatMap((writer) => writer.errors.splice(0));
        all.push({ event, directMs, pooledMs, errors: errors.length });
        process.stderr.write(
          `path, ${event} ${run}/${runs}: direct ${directMs.toFixed(0)} ms, pooled ${pooledMs.map(Math.round).join(', ')} ms, ${errors.length} errors ${[...new Set(errors)].join('; ')}\n`,
        );
      }
  } finally {
    for (const writer of writers) await writer.stop();
  }
  const master = await until('there is a master', () => cluster.master());
  const lost = await auditRows(
    writers.flatMap(({ acknowledged }) => acknowledged.map((id) => ({ id }))),
    master.server,
  );
  const runsOf = (event: string) => all.filter((one) => one.event === event);
  return {
    ratios: events.map(
      (event): Ratio => ({
        name: `${event}, on the pooled port`,
        values: runsOf(event).map(({ pooledMs }) => median(pooledMs)),
        baseName: 'a direct client',
        base: runsOf(event).map(({ directMs }) => directMs),
        target: targets[event],
      }),
    ),
    figures: [
      ...events.flatMap((event): Figure[] => [
        {
          name: `${event}: the longest wait of any pooled client`,
          unit: 'ms',
          values: [Math.max(...runsOf(event).flatMap(({ pooledMs }) => pooledMs))],
        },
        {
          name: `${event}: errors of three pooled clients, all runs`,
          unit: 'errors',
          values: [runsOf(event).reduce((sum, { errors }) => sum + errors, 0)],
        },
      ]),
      lostRows('the direct client', keeper),
      { name: 'the pooled clients: acknowledged rows lost, all runs', unit: 'rows', values: [lost.length] },
    ],
  };
}
