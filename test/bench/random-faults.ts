/** Benchmark case `random`: the time without writes while faults and repairs follow each other at random. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../src/testbed/cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Fault, planMs, planOf } from './fault-plan.js';
import { type Figure, merged } from './figure.js';
import type { Site } from './site.js';

/** A shorter pause between two acknowledged writes is no outage. */
const shortestOutageMs = 250;

type Action = (scene: FaultScene, node: TestNode) => Promise<void> | void;

const actions: Readonly<Record<Fault, { readonly inject: Action; readonly repair?: Action }>> = {
  'power loss': {
    inject: (scene, node) => scene.powerOff(node),
    repair: (scene, node) => scene.powerOn(node),
  },
  crash: { inject: (_, { server }) => server.kill() },
  'worker killed': { inject: (_, { worker }) => worker.kill(), repair: (_, { worker }) => worker.start() },
  freeze: { inject: (scene, node) => scene.freeze(node), repair: (scene, node) => scene.thaw(node) },
  cut: {
    inject: ({ hosts }, { name }) => hosts.unplug(name),
    repair: ({ hosts }, { name }) => hosts.plug(name),
  },
};

/** Each run has a new cluster and the next seed. */
export async function measureRandomFaults(
  site: Site,
  firstSeed: number,
  runs: number,
): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (let run = 0; run < runs; run++) {
    figures.push(...(await runPlan(await site.scene(), firstSeed + run)));
    await site.clear();
  }
  return merged(figures);
}

async function runPlan(scene: FaultScene, seed: number): Promise<readonly Figure[]> {
  const { steps, majorityHurtMs } = planOf(seed);
  await scene.begin();
  const start = scene.since;
  // The time of day finds the moment in the workers' logs.
  const print = (at: number, text: string) => {
    const timeOfDay = new Date(performance.timeOrigin + at).toISOString().slice(11, -1);
    process.stderr.write(
      `random, seed ${seed}, ${timeOfDay}, at ${((at - start) / 1000).toFixed(1)} s: ${text}\n`,
    );
  };
  const sleepUntil = (atMs: number) => delay(Math.max(0, start + atMs - performance.now()));
  for (const { atMs, node, fault, isRepair } of steps) {
    await sleepUntil(atMs);
    print(performance.now(), `${node}: ${fault}${isRepair ? ' repaired' : ''}`);
    await actions[fault][isRepair ? 'repair' : 'inject']?.(scene, scene.cluster.node(node));
  }
  await sleepUntil(planMs);
  const master = await scene.untilWhole();
  await scene.untilWriting(master);
  const outages = outagesOf(scene, start, start + planMs);
  for (const { at, ms } of outages) print(at, `no writes for ${(ms / 1000).toFixed(1)} s`);
  const outageMs = outages.reduce((sum, { ms }) => sum + ms, 0);
  const figure = (what: string, unit: string, value: number): Figure => ({
    name: `random faults for ${planMs / 1000} s: ${what}`,
    unit,
    values: [value],
    digits: unit === 's' ? 1 : 0,
  });
  return [
    figure('seed', '', seed),
    figure('without writes (target: under 90)', 's', outageMs / 1000),
    figure('share without writes', '%', (100 * outageMs) / planMs),
    figure('longest outage', 's', Math.max(0, ...outages.map(({ ms }) => ms)) / 1000),
    figure('a majority was hurt', 's', majorityHurtMs / 1000),
    figure('acknowledged rows lost', 'rows', (await scene.lost(master)).length),
  ];
}

function outagesOf(scene: FaultScene, start: number, end: number): readonly { at: number; ms: number }[] {
  const writes = scene.all.map(({ at }) => at).filter((at) => at > start && at < end);
  const marks = [start, ...writes.sort((a, b) => a - b)];
  return marks
    .map((at, i) => ({ at, ms: (marks[i + 1] ?? end) - at }))
    .filter(({ ms }) => ms >= shortestOutageMs);
}
