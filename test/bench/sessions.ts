/** Benchmark cases `sessions`, `postmaster` and `standbys`: a change of master among idle sessions, against the same by hand. */
import type { TestCluster, TestNode } from '../../src/testbed/cluster.js';
import { favourWorker, pinToCores, withLoad } from '../support/server-load.js';
import { ByHand, StandbyDidNotFollow } from './by-hand.js';
import type { Results } from './figure.js';
import { lostRows } from './outages.js';
import { initTimes, type Site } from './site.js';
import { betweenBases, inTurns, type Times } from './turns.js';
import { WithPgkeeper } from './with-pgkeeper.js';

interface SessionCase {
  readonly event: 'crash' | 'killPostmaster' | 'switchover';
  readonly sessions: number;
  /** The master's worker gets the CPU first, as under systemd. It needs root. */
  readonly isFavoured?: boolean;
  readonly on: 'each node' | 'the master' | 'each standby';
}

export const sessionCases = {
  sessions: [100, 1000].flatMap((sessions): SessionCase[] => [
    { event: 'crash', sessions, on: 'each node' },
    { event: 'switchover', sessions, on: 'each node' },
  ]),
  postmaster: [true, false].map(
    (isFavoured): SessionCase => ({ event: 'killPostmaster', sessions: 1000, on: 'the master', isFavoured }),
  ),
  standbys: [{ event: 'crash', sessions: 1000, on: 'each standby' }],
} as const satisfies Record<string, readonly SessionCase[]>;

const settings = { max_connections: '1100', shared_buffers: '128MB' };

const nameOf = ({ event, sessions, on, isFavoured }: SessionCase): string =>
  `${event === 'killPostmaster' ? 'dead postmaster' : event} with ${sessions} sessions on ${on}${isFavoured ? ', worker favoured' : ''}`;

async function loadedNodes({ nodes }: TestCluster, { on }: SessionCase): Promise<readonly TestNode[]> {
  if (on === 'each node') return nodes;
  const sql = 'select where pg_is_in_recovery() = $1';
  const matches = await Promise.all(nodes.map(({ server }) => server.query(sql, [on === 'each standby'])));
  return nodes.filter((_, i) => matches[i]?.length === 1);
}

function measureOn(
  cluster: TestCluster,
  operator: ByHand | WithPgkeeper,
  cases: readonly SessionCase[],
  runs: number,
): Promise<Times> {
  const measure = async (one: SessionCase, tries = 5): Promise<number> => {
    const loaded = await loadedNodes(cluster, one);
    // On separate hosts, the exiting backends take no CPU time from the standbys.
    if (one.on === 'the master') pinToCores(cluster.nodes, loaded);
    if (one.isFavoured !== undefined && operator instanceof WithPgkeeper)
      for (const node of cluster.nodes) favourWorker(node, one.isFavoured && loaded.includes(node));
    return withLoad(loaded, 'idle', one.sessions, () => operator[one.event]()).catch((error: unknown) => {
      if (error instanceof StandbyDidNotFollow && tries > 1) return measure(one, tries - 1);
      throw error;
    });
  };
  return inTurns(cases.map((one) => ({ name: nameOf(one), runs, measure: () => measure(one) })));
}

export async function measureSessions(
  site: Site,
  cases: readonly SessionCase[],
  hasGate: boolean,
  runs: number,
): Promise<Results> {
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => {
      const cluster = await site.unmanaged({ settings });
      // `measureOn` repeats a run itself, because the sessions must be opened again.
      return measureOn(cluster, new ByHand(site, cluster, { timeoutMs: 8000, tries: 1 }), cases, count);
    },
    async () => {
      const cluster = await site.installed({ hasGate, settings });
      const keeper = new WithPgkeeper(site, cluster, initTimes);
      return { keeper, times: await measureOn(cluster, keeper, cases, runs) };
    },
  );
  return {
    ratios: cases.map((one, i) => ({
      name: hasGate ? `${nameOf(one)} and the gate` : nameOf(one),
      values: measured.times[i] ?? [],
      baseName: 'the same, by hand',
      base: bases[i] ?? [],
      target: 2,
    })),
    figures: [lostRows('many sessions', measured.keeper)],
  };
}
