/**
 * Checks L2 with one tolerable fault after another. The cluster recovers from each before the next begins,
 * and the master must never change.
 */
import { failoverTimeMs } from '../../../src/core/model/types.js';
import type { Violation } from '../checks/checkers.js';
import { Cluster, type Topology } from '../model/cluster.js';
import type { WorkerClass } from '../model/host.js';
import { Random } from '../model/random.js';
import { describe, drawGates, problemOf, topologyOf } from '../runs/run.js';
import { type Fault, type FaultKind, harmlessKinds } from './fault-plan.js';
import { schedule } from './faults.js';

/** These faults would justify a failover if they hit the master. */
const onStandbysOnly: readonly FaultKind[] = [
  'backend-crash',
  'crash-server',
  'stop-server',
  'freeze-server',
  'pause-replay',
  'block-replay',
  'slow-replay',
];

/**
 * Upper bounds of `choice`. A path so slow that a poll fails is a cut. A forward jump of the wall clock looks
 * like a suspension and ends the lease (I2).
 */
const maxChoice: ReadonlyMap<FaultKind, number> = new Map([
  ['slow-path', 0.4],
  ['slow-server', 0.3],
  ['jump-wall', 0.5],
]);

const faultsPerRun = 6;
/** A lost standby is back after this time plus T. */
const recoveryMs = 180_000;

function failoverMsOf({ settings }: Topology): number {
  return failoverTimeMs({ ...settings, name: '', seed: 1 });
}

/** These faults are harmless only if they end long before the lease does. */
const brief: readonly FaultKind[] = ['kill-worker', 'stop-worker', 'stall-worker', 'isolate'];

function durationOf(random: Random, kind: FaultKind, topology: Topology): number {
  if (brief.includes(kind)) return random.between(0, 0.2) * topology.settings.leaseTtlMs;
  // An operator waits for the shutdown to finish before starting the server again.
  return (kind === 'stop-server' ? 1000 : 0) + random.between(0, 3) * failoverMsOf(topology);
}

function draw(random: Random, { topology, world }: Cluster): Fault {
  const { nodes } = topology;
  const kind = random.pick(harmlessKinds);
  const node = random.integer(0, nodes - 1);
  return {
    at: Math.round(world.now + 1000),
    ambush: null,
    kind,
    node,
    other: (node + random.integer(1, nodes - 1)) % nodes,
    aim: onStandbysOnly.includes(kind) ? 'standby' : 'any',
    forMs: Math.round(durationOf(random, kind, topology)),
    choice: Math.round((maxChoice.get(kind) ?? 1) * random.unit() * 1000) / 1000,
  };
}

export interface HarmlessRun {
  readonly violation: Violation | null;
  readonly faults: readonly Fault[];
  readonly cluster: Cluster;
}

export function runHarmless(seed: number, workerClass: WorkerClass, recording = false): HarmlessRun {
  const cluster = new Cluster(topologyOf(seed), seed, workerClass, recording);
  const { world, watcher, topology } = cluster;
  const random = new Random(seed, 5);
  const faults: Fault[] = [];
  watcher.stopAtFirst = true;
  const runUntilHealthy = () => {
    const timeoutMs = recoveryMs + failoverMsOf(topology);
    for (const until = world.now + timeoutMs; problemOf(cluster) !== null && !world.halted; ) {
      world.runUntil(world.now + 1000);
      if (world.now > until) watcher.violate('L1', `${problemOf(cluster)}: ${describe(cluster)}`);
    }
  };
  drawGates(cluster, seed);
  cluster.start();
  runUntilHealthy();
  world.runUntil(world.now + 2 * topology.settings.leaseTtlMs);
  watcher.steady = true;
  const failedCommits = () =>
    cluster.hosts.reduce((sum, { server }) => sum + (server.gate?.failedCommits ?? 0), 0);
  const failedBefore = failedCommits();
  while (faults.length < faultsPerRun && !world.halted) {
    const fault = draw(random, cluster);
    faults.push(fault);
    schedule(cluster, [fault]);
    world.runUntil(fault.at + fault.forMs + 1000);
    runUntilHealthy();
    world.runUntil(world.now + topology.settings.leaseTtlMs);
    if (failedCommits() > failedBefore) watcher.violate('L3', 'a commit failed at the gate');
  }
  return { violation: watcher.violations[0] ?? null, faults, cluster };
}
