/** Benchmark cases `idle` and `commits`: what the workers cost while nothing fails. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../src/testbed/cluster.js';
import { costOf, type ProcessCost } from '../../src/testbed/process-cost.js';
import { guardsOf, killGuards } from '../support/guards.js';
import type { Figure } from './figure.js';
import type { Site } from './site.js';

/** Guards start and replication slots are created within this time. */
const warmUpMs = 12_000;
const rateSeconds = 3;

interface NodeCost extends ProcessCost {
  /** Like `residentMb`, but the pages of the Node.js executable count once, because both processes share them. */
  readonly distinctMb: number;
}

function costOfNode(node: TestNode): NodeCost {
  const { pid } = node.worker;
  if (pid === null) throw new Error(`${node.name} has no worker`);
  const costs = [pid, ...guardsOf(node)].map(costOf);
  const sum = (key: keyof ProcessCost) => costs.reduce((total, cost) => total + cost[key], 0);
  return {
    cpuSeconds: sum('cpuSeconds'),
    childCpuSeconds: sum('childCpuSeconds'),
    residentMb: sum('residentMb'),
    privateMb: sum('privateMb'),
    distinctMb: sum('privateMb') + Math.max(...costs.map((cost) => cost.residentMb - cost.privateMb)),
  };
}

/** Measures worker and guard together, in a settled cluster with default settings and no writes. */
export async function measureIdle(site: Site, seconds: number, runs: number): Promise<readonly Figure[]> {
  const cluster = await site.managed({ keepaliveMs: 5000 });
  await delay(warmUpMs);
  const samples: (NodeCost & { readonly isMaster: boolean; readonly cpuPerMinute: number })[] = [];
  for (let run = 0; run < runs; run++) {
    const starts = cluster.nodes.map((node) => ({ node, before: costOfNode(node) }));
    await delay(seconds * 1000);
    for (const { node, before } of starts) {
      const after = costOfNode(node);
      const used = after.cpuSeconds + after.childCpuSeconds - before.cpuSeconds - before.childCpuSeconds;
      samples.push({ ...after, isMaster: node.name === 'n1', cpuPerMinute: (used * 60) / seconds });
    }
  }
  return ['master', 'standby'].flatMap((role) => {
    const own = samples.filter(({ isMaster }) => isMaster === (role === 'master'));
    const figure = (what: string, unit: string, key: 'cpuPerMinute' | 'residentMb' | 'distinctMb') => ({
      name: `idle ${role}, worker and guard: ${what}`,
      unit,
      values: own.map((sample) => sample[key]),
    });
    return [
      figure(role === 'master' ? 'CPU a minute (target: 0.3)' : 'CPU a minute', 's', 'cpuPerMinute'),
      figure('sum of resident memory', 'MB', 'residentMb'),
      figure('resident memory, shared pages counted once', 'MB', 'distinctMb'),
    ];
  });
}

/** Measures what the workers cost a client: single-row commits per second, with and without them. */
export async function measureCommits(site: Site, runs: number): Promise<readonly Figure[]> {
  const cluster = await site.managed();
  const writer = site.startWriter(cluster);
  const rates = async () => {
    const values: number[] = [];
    for (let run = 0; run < runs; run++) {
      const before = writer.acknowledged.length;
      await delay(rateSeconds * 1000);
      values.push((writer.acknowledged.length - before) / rateSeconds);
    }
    return values;
  };
  await delay(2000);
  const withWorkers = await rates();
  // Kill the guards too, or the master's guard would kill its server.
  await Promise.all(cluster.nodes.map(({ worker }) => worker.stop()));
  cluster.nodes.forEach(killGuards);
  return [
    { name: 'commits a second of one client, workers running', unit: '1/s', values: withWorkers },
    { name: 'the same, workers stopped', unit: '1/s', values: await rates() },
  ];
}
