/** The benchmark cases that compare a time without writes with a base, measured in turns. */
import { ByHand } from './by-hand.js';
import type { Figure, Results } from './figure.js';
import { createPgbenchTables, pgbenchClients } from './pgbench.js';
import { failoverTimeMs, type Layout, type Site } from './site.js';
import { inTurns } from './turns.js';
import { WithPgkeeper } from './with-pgkeeper.js';

const byHand = 'crash, by hand';
const roundTripMs = 20;

function lostRows(what: string, keeper: WithPgkeeper): Figure {
  return { name: `${what}: acknowledged rows lost, all runs`, unit: 'rows', values: [keeper.lostRows] };
}

/** The three cases share one cluster and one floor. A case with 0 runs is left out. */
export async function measureThreeNodes(
  site: Site,
  runs: Readonly<Record<'crash' | 'switchover' | 'freeze', number>>,
): Promise<Results> {
  const keeper = new WithPgkeeper(site, await site.managed());
  const hand = new ByHand(site, await site.unmanaged());
  const beyondT = async () => (await keeper.freeze()) - failoverTimeMs;
  // The floor runs between the others, while the cluster with workers has to rest anyway.
  const floor = { name: byHand, measure: () => hand.crash() };
  const cases = [
    { name: 'crash', runs: runs.crash, measure: () => keeper.crash(), target: 1.5 },
    { name: 'switchover', runs: runs.switchover, measure: () => keeper.switchover(), target: 2 },
    { name: 'silent master, beyond T', runs: runs.freeze, measure: beyondT, target: 2 },
  ].filter((one) => one.runs > 0);
  const times = await inTurns(cases.flatMap((one) => [{ ...floor, runs: one.runs }, one]));
  const base = times.filter((_, i) => i % 2 === 0).flat();
  return {
    ratios: cases.map(({ name, target }, i) => ({
      name,
      values: times[2 * i + 1] ?? [],
      baseName: byHand,
      base,
      target,
    })),
    figures: [...keeper.crashSteps(), lostRows('3 nodes', keeper)],
  };
}

export async function measureManyNodes(
  site: Site,
  layout: Layout,
  target: number,
  runs: number,
): Promise<Results> {
  const more = layout.replicas === undefined ? '' : ` and ${layout.replicas} replicas`;
  const [name, baseName] = [`crash with ${layout.nodes} nodes${more}`, 'crash with 3 nodes'];
  const many = new WithPgkeeper(site, await site.managed(layout));
  const three = new WithPgkeeper(site, await site.managed());
  const [values = [], base = []] = await inTurns([
    { name, runs, measure: () => many.crash() },
    { name: baseName, runs, measure: () => three.crash() },
  ]);
  return { ratios: [{ name, values, baseName, base, target }], figures: [lostRows(name, many)] };
}

export async function measureUnderPgbench(site: Site, runs: number): Promise<Results> {
  const name = `crash under pgbench, ${pgbenchClients} clients`;
  const [managed, unmanaged] = [await site.managed(), await site.unmanaged()];
  for (const cluster of [managed, unmanaged]) await createPgbenchTables(cluster.node('n1').server);
  const keeper = new WithPgkeeper(site, managed);
  const { ratios, figures } = await compareCrashes(name, keeper, new ByHand(site, unmanaged), runs, true);
  const wins = `${name}: the announced next master won, of ${runs}`;
  return { ratios, figures: [...figures, { name: wins, unit: 'times', values: [keeper.announcedWins] }] };
}

export async function measureSlowLinks(site: Site, runs: number): Promise<Results> {
  const keeper = new WithPgkeeper(site, await site.managed({ roundTripMs }));
  const hand = new ByHand(site, await site.unmanaged({ roundTripMs }));
  return compareCrashes(`crash with round trips of ${roundTripMs} ms`, keeper, hand, runs, false);
}

async function compareCrashes(
  name: string,
  keeper: WithPgkeeper,
  hand: ByHand,
  runs: number,
  isBusy: boolean,
): Promise<Results> {
  const baseName = 'the same, by hand';
  const [values = [], base = []] = await inTurns([
    { name, runs, measure: () => keeper.crash(isBusy) },
    { name: baseName, runs, measure: () => hand.crash(isBusy) },
  ]);
  return { ratios: [{ name, values, baseName, base, target: null }], figures: [lostRows(name, keeper)] };
}
