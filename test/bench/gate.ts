/** Benchmark case `gate`: what the commit gate costs a commit and a failover. */
import type { TestCluster } from '../../src/testbed/cluster.js';
import { type Figure, median, merged, type Results } from './figure.js';
import { crashesOn, lostRows } from './outages.js';
import { createPgbenchTables, pgbenchClients, pgbenchRate } from './pgbench.js';
import type { Layout, Site } from './site.js';
import { betweenBases } from './turns.js';
import type { WithPgkeeper } from './with-pgkeeper.js';

/** The speed of a machine drifts by more than 2 %, so many short runs compare better than a few long ones. */
const pairsPerRun = 2;
const rateSeconds = 2;

export async function measureGate(site: Site, runs: number): Promise<Results> {
  const [name, baseName] = ['crash with the commit gate', 'the same without it'];
  const without: WithPgkeeper[] = [];
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => {
      const crashes = await crashesOn(site, await site.managed({ gate: false }), baseName, count);
      without.push(crashes.keeper);
      return [crashes.values];
    },
    async () => crashesOn(site, await gatedCluster(site), name, runs),
  );
  const { keeper: withGate, values } = measured;
  const base = bases[0] ?? [];
  // Runs this short must alternate, so both clusters exist. Each has the same idle neighbour.
  const rates = await ratePairs(
    await gatedCluster(site),
    await site.managed({ gate: false }),
    runs * pairsPerRun,
  );
  const load = `pgbench, ${pgbenchClients} clients`;
  const percent = (value: number, of: number) => 100 * (value / of - 1);
  return {
    ratios: [{ name, values, baseName, base, target: 1.1 }],
    figures: [
      { name: `${load}, with the commit gate`, unit: '1/s', values: rates.map((pair) => pair.gated) },
      { name: `${load}, without it`, unit: '1/s', values: rates.map((pair) => pair.base) },
      {
        name: `${load}: change with the gate, in each pair of runs (target: median above -2)`,
        unit: '%',
        values: rates.map((pair) => percent(pair.gated, pair.base)),
        digits: 1,
      },
      {
        name: `${name}: change of the median (target: below 10)`,
        unit: '%',
        values: [percent(median(values), median(base))],
        digits: 1,
      },
      ...stepsOf([withGate], 'with the gate'),
      ...stepsOf(without, 'without it'),
      lostRows(name, withGate),
    ],
  };
}

export async function gatedCluster(site: Site, layout: Layout = {}): Promise<TestCluster> {
  const cluster = await site.managed(layout);
  const [gate] = await cluster
    .node('n1')
    .server.query<{ state: string }>(`select current_setting('pg_keeper.gate_state') as state`);
  if (gate?.state !== 'open') throw new Error(`the gate of the master is ${gate?.state}, not open`);
  return cluster;
}

function stepsOf(keepers: readonly WithPgkeeper[], side: string): readonly Figure[] {
  return merged(keepers.flatMap((keeper) => keeper.crashSteps())).map((figure) => ({
    ...figure,
    name: `${figure.name}, ${side}`,
  }));
}

/** Each cluster goes first in every other pair, because a run inherits the disk writes of the one before. */
export async function ratePairs(gated: TestCluster, base: TestCluster, pairs: number) {
  const masters = { gated: await loadedMaster(gated), base: await loadedMaster(base) };
  const rates: Record<keyof typeof masters, number>[] = [];
  for (let i = 0; i < pairs; i++) {
    const pair = { gated: 0, base: 0 };
    for (const side of i % 2 === 0 ? (['gated', 'base'] as const) : (['base', 'gated'] as const))
      pair[side] = await pgbenchRate(masters[side], rateSeconds);
    rates.push(pair);
    process.stderr.write(
      `pgbench ${i + 1}/${pairs}: ${pair.gated.toFixed(0)}/s, and ${pair.base.toFixed(0)}/s on the base\n`,
    );
  }
  return rates;
}

/** Creates the tables, and fills the caches with a run that does not count. */
async function loadedMaster(cluster: TestCluster) {
  const master = await cluster.master();
  if (master === null) throw new Error('the cluster has no master');
  await createPgbenchTables(master.server);
  await pgbenchRate(master.server, rateSeconds);
  return master.server;
}
