/** Benchmark case `sessions`: a crash and a switchover with idle sessions on every node, against the same by hand. */
import type { TestCluster } from '../../src/testbed/cluster.js';
import { withLoad } from '../support/server-load.js';
import { ByHand } from './by-hand.js';
import type { Results } from './figure.js';
import { lostRows } from './outages.js';
import { initTimes, type Site } from './site.js';
import { betweenBases, inTurns } from './turns.js';
import { WithPgkeeper } from './with-pgkeeper.js';

const cases = [100, 1000].flatMap((sessions) =>
  (['crash', 'switchover'] as const).map((event) => ({
    sessions,
    event,
    name: `${event} with ${sessions} sessions`,
  })),
);
const settings = { max_connections: '1100', shared_buffers: '128MB' };

function measureOn(cluster: TestCluster, operator: ByHand | WithPgkeeper, runs: number) {
  return inTurns(
    cases.map(({ name, sessions, event }) => ({
      name,
      runs,
      measure: () => withLoad(cluster.nodes, 'idle', sessions, () => operator[event]()),
    })),
  );
}

export async function measureSessions(site: Site, hasGate: boolean, runs: number): Promise<Results> {
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => {
      const cluster = await site.unmanaged({ settings });
      // A second try would lack the sessions of the killed server.
      return measureOn(cluster, new ByHand(site, cluster, { timeoutMs: 30_000, tries: 1 }), count);
    },
    async () => {
      const cluster = await site.installed({ hasGate, settings });
      const keeper = new WithPgkeeper(site, cluster, initTimes);
      return { keeper, times: await measureOn(cluster, keeper, runs) };
    },
  );
  return {
    ratios: cases.map(({ name }, i) => ({
      name: hasGate ? `${name} and the gate` : name,
      values: measured.times[i] ?? [],
      baseName: 'the same, by hand',
      base: bases[i] ?? [],
      target: 2,
    })),
    figures: [lostRows('many sessions', measured.keeper)],
  };
}
