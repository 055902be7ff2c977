/** The benchmark cases that compare a time without writes with a base. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { ByHand } from './by-hand.js';
import { type Figure, median, type Ratio, type Results } from './figure.js';
import { createPgbenchTables, pgbenchClients } from './pgbench.js';
import { initTimes, type Layout, type Site } from './site.js';
import { betweenBases, inTurns, type Times } from './turns.js';
import { WithPgkeeper } from './with-pgkeeper.js';

const byHand = 'crash, by hand';
const sameByHand = 'the same, by hand';
/** The first gives the ratio. The difference between the two gives the number of round trips. */
const roundTripsMs = [20, 60] as const;
/** Three times the T of `init`. A worker rests T after its last event, and those go on for some seconds after a rejoin. */
const restBeforeMs = 15_000;
/** T = 1 s. */
const shortTimes: Layout = { keepaliveMs: 333 };

export function lostRows(what: string, keeper: WithPgkeeper): Figure {
  return { name: `${what}: acknowledged rows lost, all runs`, unit: 'rows', values: [keeper.lostRows] };
}

/** The cases share one base. A case with 0 runs is left out. */
export async function measureThreeNodes(
  site: Site,
  runs: Readonly<Record<'crash' | 'switchover' | 'freeze' | 'freeze1s', number>>,
): Promise<Results> {
  const cases: Pick<Ratio, 'name' | 'values'>[] = [];
  const figures: Figure[] = [];
  const measureOn = async (
    what: string,
    layout: Layout,
    faults: readonly (readonly [name: string, runs: number, fault: 'crash' | 'switchover' | 'freeze'])[],
  ) => {
    const chosen = faults.filter(([, count]) => count > 0);
    if (chosen.length === 0) return;
    const keeper = new WithPgkeeper(site, await site.managed(layout), layout);
    const times = await inTurns(
      chosen.map(([name, count, fault]) => ({ name, runs: count, measure: () => keeper[fault]() })),
    );
    cases.push(...chosen.map(([name], i) => ({ name, values: times[i] ?? [] })));
    figures.push(...keeper.crashSteps(), lostRows(what, keeper));
    await site.clear();
  };
  const { bases } = await betweenBases(
    site,
    Math.max(...Object.values(runs)),
    async (count) => {
      const hand = new ByHand(site, await site.unmanaged());
      return inTurns([{ name: byHand, runs: count, measure: () => hand.crash() }]);
    },
    async () => {
      await measureOn('3 nodes', {}, [
        ['crash', runs.crash, 'crash'],
        ['switchover', runs.switchover, 'switchover'],
        ['silent master, beyond T', runs.freeze, 'freeze'],
      ]);
      await measureOn('3 nodes at T = 1 s', shortTimes, [
        ['silent master at T = 1 s, beyond T', runs.freeze1s, 'freeze'],
      ]);
    },
  );
  const base = bases[0] ?? [];
  return { ratios: cases.map((one) => ({ ...one, baseName: byHand, base, target: 1.5 })), figures };
}

/**
 * A cluster from `init` whose workers rest before each crash. The two clusters take turns, so that a change in the machine's
 * speed affects both alike. Each is idle while the other one works.
 */
export async function measureAfterRest(site: Site, runs: number): Promise<Results> {
  const name = 'crash after a rest';
  const keeper = new WithPgkeeper(site, await site.installed({ hasGate: true }), initTimes, restBeforeMs);
  const hand = new ByHand(site, await site.unmanaged());
  const [values = [], base = []] = await inTurns([
    { name, runs, measure: () => keeper.crash() },
    { name: byHand, runs, measure: () => delay(restBeforeMs / 3).then(() => hand.crash()) },
  ]);
  return {
    ratios: [{ name, values, baseName: byHand, base, target: 2 }],
    figures: [...keeper.crashSteps(), lostRows(name, keeper)],
  };
}

/** Crashes the master of a new cluster with workers. */
export async function crashesOn(
  site: Site,
  cluster: TestCluster,
  name: string,
  runs: number,
  isBusy = false,
): Promise<{ readonly keeper: WithPgkeeper; readonly values: readonly number[] }> {
  const keeper = new WithPgkeeper(site, cluster);
  const [values = []] = await inTurns([{ name, runs, measure: () => keeper.crash(isBusy) }]);
  return { keeper, values };
}

export async function measureManyNodes(
  site: Site,
  layout: Layout,
  target: number,
  runs: number,
): Promise<Results> {
  const more = layout.replicas === undefined ? '' : ` and ${layout.replicas} replicas`;
  const [name, baseName] = [`crash with ${layout.nodes} nodes${more}`, 'crash with 3 nodes'];
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => [(await crashesOn(site, await site.managed(), baseName, count)).values],
    async () => crashesOn(site, await site.managed(layout), name, runs),
  );
  return {
    ratios: [{ name, values: measured.values, baseName, base: bases[0] ?? [], target }],
    figures: [lostRows(name, measured.keeper)],
  };
}

export async function measureUnderPgbench(site: Site, runs: number): Promise<Results> {
  const name = `crash under pgbench, ${pgbenchClients} clients`;
  const withTables = async (cluster: TestCluster) => {
    await createPgbenchTables(cluster.node('n1').server);
    return cluster;
  };
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => {
      const hand = new ByHand(site, await withTables(await site.unmanaged()));
      return inTurns([{ name: sameByHand, runs: count, measure: () => hand.crash(true) }]);
    },
    async () => crashesOn(site, await withTables(await site.managed()), name, runs, true),
  );
  const { keeper, values } = measured;
  const wins = `${name}: the announced next master won, of ${runs}`;
  return {
    ratios: [{ name, values, baseName: sameByHand, base: bases[0] ?? [], target: null }],
    figures: [lostRows(name, keeper), { name: wins, unit: 'times', values: [keeper.announcedWins] }],
  };
}

export async function measureSlowLinks(site: Site, runs: number): Promise<Results> {
  const [near, far] = roundTripsMs;
  const layout = { roundTripMs: near };
  const nameAt = (ms: number) => `crash with round trips of ${ms} ms`;
  const atBothDelays = (who: string, count: number, crash: () => Promise<number>) =>
    inTurns(
      roundTripsMs.map((ms) => ({
        name: `${nameAt(ms)}, ${who}`,
        runs: count,
        measure: () => site.setRoundTrip(ms).then(crash),
      })),
    );
  const { measured, bases } = await betweenBases(
    site,
    runs,
    async (count) => {
      const hand = new ByHand(site, await site.unmanaged(layout));
      return atBothDelays('by hand', count, () => hand.crash());
    },
    async () => {
      const keeper = new WithPgkeeper(site, await site.managed(layout));
      return { keeper, times: await atBothDelays('with pgkeeper', runs, () => keeper.crash()) };
    },
  );
  // Each round trip in sequence adds the difference of the two delays. All other work takes the same time.
  const roundTrips = (who: string, [atNear = [], atFar = []]: Times): Figure => ({
    name: `round trips from the kill to the first write, ${who}`,
    unit: 'round trips',
    values: [(median(atFar) - median(atNear)) / (far - near)],
    digits: 1,
  });
  return {
    ratios: roundTripsMs.map((ms, i) => ({
      name: nameAt(ms),
      values: measured.times[i] ?? [],
      baseName: sameByHand,
      base: bases[i] ?? [],
      target: ms === near ? 2 : null,
    })),
    figures: [
      roundTrips('with pgkeeper', measured.times),
      roundTrips('by hand', bases),
      lostRows('crash with slow links', measured.keeper),
    ],
  };
}
