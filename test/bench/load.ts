/** Benchmark cases `load` and `maxload`: whether the master of a cluster from `init` and `join` stays under load. */

import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster, TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { Writer } from '../../src/testbed/writer.js';
import { lastRelease, type ReleasedProgram } from '../support/released-program.js';
import { blockLogins, favourWorker, pinToCores, withLoad } from '../support/server-load.js';
import type { Figure } from './figure.js';
import { withLastRelease } from './release.js';
import type { Site } from './site.js';

const loadMs = 20_000;
/** A kill may come T after the load has begun to matter. */
const aftermathMs = 6000;
const maxConnections = 4100;

export interface Load {
  readonly name: string;
  readonly clients: number;
  /** The most that `maxload` tries. */
  readonly maxClients?: number;
  readonly isFavoured?: true;
  readonly isOnStandbys?: true;
  readonly run: (loaded: readonly TestNode[], clients: number) => Promise<unknown>;
}

const lasting =
  (kind: 'queries' | 'logins'): Load['run'] =>
  (loaded, clients) =>
    withLoad(loaded, kind, clients, () => delay(loadMs));

export const loads: readonly Load[] = [
  {
    name: 'queries, worker favoured',
    clients: 200,
    maxClients: 800,
    isFavoured: true,
    run: lasting('queries'),
  },
  { name: 'queries', clients: 100, maxClients: 800, run: lasting('queries') },
  {
    name: 'logins, worker favoured',
    clients: 200,
    maxClients: 800,
    isFavoured: true,
    run: lasting('logins'),
  },
  { name: 'logins', clients: 100, maxClients: 800, run: lasting('logins') },
  {
    name: 'sessions that end at once, worker favoured',
    clients: 1000,
    maxClients: 4000,
    isFavoured: true,
    run: (loaded, clients) =>
      withLoad(loaded, 'idle', clients, () => delay(1000)).then(() => delay(aftermathMs)),
  },
  {
    name: 'DROP DATABASE blocks logins',
    clients: 1,
    run: (loaded) => Promise.all(loaded.map(({ server }) => blockLogins(server, 2))),
  },
  {
    name: 'queries on each standby',
    clients: 100,
    maxClients: 400,
    isOnStandbys: true,
    run: lasting('queries'),
  },
];

let writers = 0;

/** The longest time between two commits in ms. Null if the master's server was killed. */
export async function longestWaitUnder(
  cluster: TestCluster,
  load: Load,
  clients: number,
): Promise<number | null> {
  const master = cluster.node('n1');
  const loaded = cluster.nodes.filter((node) => (node !== master) === (load.isOnStandbys === true));
  pinToCores(cluster.nodes, loaded);
  favourWorker(master, load.isFavoured === true);
  writers += 1;
  const writer = new Writer({ servers: [master.server], number: writers, pauseMs: 50, maxWaitMs: 60_000 });
  const isKilled = () =>
    master.worker.decisions().some(({ reason }) => /^(server-retired|guard-ends-server)$/.test(reason));
  writer.start();
  try {
    await until('the client writes', () => writer.acknowledged.length > 0);
    await load.run(loaded, clients).catch((error: unknown) => isKilled() || Promise.reject(error));
    const isCalm = async () =>
      isKilled() || (await cluster.untilSettled('n1', 1000).then(() => master.server.query('select')));
    await until('the load has ended', isCalm, 120_000);
    const end = performance.now();
    await until('the client writes again', () => isKilled() || writer.firstSince(end));
    const times = writer.acknowledged.map(({ at }) => at);
    return isKilled() ? null : Math.max(...times.map((at, i) => at - (times[i - 1] ?? at)));
  } finally {
    await writer.stop();
  }
}

/** Runs loads on one cluster, and on a new one after each kill. */
function runner(
  site: Site,
  hasGate: boolean,
  connections: number,
  release?: ReleasedProgram,
): (load: Load, clients: number) => Promise<number | null> {
  let cluster: TestCluster | null = null;
  return async (load, clients) => {
    if (cluster === null) await site.clear();
    cluster ??= await site.installed({
      hasGate,
      ...(release && { release }),
      settings: { max_connections: String(connections) },
    });
    const ms = await longestWaitUnder(cluster, load, clients);
    process.stderr.write(
      `${load.name}, ${clients}${release ? `, ${lastRelease}` : ''}: ${ms === null ? `killed\n${release ? '' : site.logs()}` : `${ms.toFixed(0)} ms`}\n`,
    );
    if (ms === null) cluster = null;
    return ms;
  };
}

const titleOf = ({ name }: Load, hasGate: boolean) => `${name}, ${hasGate ? 'with' : 'without'} the gate`;

export async function measureLoads(site: Site, hasGate: boolean, runs: number): Promise<readonly Figure[]> {
  const run = runner(site, hasGate, 1100);
  const figures: Figure[] = [];
  for (const load of loads) {
    const waits: (number | null)[] = [];
    while (waits.length < runs) waits.push(await run(load, load.clients));
    const values = waits.filter((ms) => ms !== null);
    const name = `${titleOf(load, hasGate)} (${load.clients})`;
    figures.push({ name: `${name}: the master stayed, of ${runs}`, unit: 'times', values: [values.length] });
    if (values.length > 0) figures.push({ name: `${name}: longest commit`, unit: 'ms', values });
  }
  return figures;
}

/** Doubles the load from `first` until the master is killed. If that happens at once, halves it instead. */
async function mostHeld(run: ReturnType<typeof runner>, load: Load, first: number): Promise<number> {
  let held = 0;
  for (
    let clients = first;
    clients <= (load.maxClients ?? 0) && (await run(load, clients)) !== null;
    clients *= 2
  )
    held = clients;
  for (let clients = first / 2; held === 0 && clients >= load.clients; clients /= 2)
    if ((await run(load, clients)) !== null) held = clients;
  return held;
}

/** The last release goes first. This one begins with the load that has killed its master. */
export function measureMaxLoads(site: Site, hasGate: boolean): Promise<readonly Figure[]> {
  return withLastRelease(async (release) => {
    const [released, present] = [
      runner(site, hasGate, maxConnections, release),
      runner(site, hasGate, maxConnections),
    ];
    const bases = new Map<Load, number>();
    for (const load of loads)
      if (load.maxClients !== undefined) bases.set(load, await mostHeld(released, load, load.clients));
    const figures: Figure[] = [];
    for (const [load, base] of bases) {
      const { clients, maxClients = 0 } = load;
      const held = await mostHeld(present, load, Math.min(maxClients, 2 * base || clients));
      figures.push(
        {
          name: `${titleOf(load, hasGate)}: most that was held, of ${clients} to ${maxClients}`,
          unit: 'clients',
          values: [held],
        },
        { name: `${titleOf(load, hasGate)}: the same with ${lastRelease}`, unit: 'clients', values: [base] },
      );
    }
    return figures;
  });
}
