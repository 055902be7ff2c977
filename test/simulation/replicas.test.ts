/** Clusters with replicas under random faults, and the rules of a replica's worker one by one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { quick } from '../support/part.js';
import { withReplicaHosts } from './faults/replica-plan.js';
import { Cluster, type Topology } from './model/cluster.js';
import type { Host, WorkerClass } from './model/host.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { one } from './mutations/mutation.js';
import { optimizeLightly } from './runs/optimizer.js';
import { run, topologyOf } from './runs/run.js';

optimizeLightly();

const firstViolation = (seed: number, workerClass: WorkerClass) =>
  run({ ...withReplicaHosts(seed), workerClass, stopAtFirst: true }).violations[0];

const seeds = Array.from({ length: 20 }, (_, i) => i + 1);

test('clusters with replicas end without a violation', () => {
  for (const seed of quick ? seeds.slice(0, 10) : seeds)
    assert.equal(firstViolation(seed, Worker), undefined, `npm run soak -- --replicas --seed ${seed}`);
});

test('the runs expose a replica that connects to every node', async () => {
  const workerClass = await mutatedCore(one('core/links/links.js', 'if (!isReplica(k))', 'if (true)'));
  assert.ok(seeds.some((seed) => firstViolation(seed, workerClass)?.rule === 'R3'));
});

/** Three nodes and two replicas, 30 s after their start. */
function settledCluster(replicas: NonNullable<Topology['replicas']>, workerClass: WorkerClass) {
  const settings = { ...topologyOf(1).settings, keepaliveTimeMs: 1000, leaseTtlMs: 2000 };
  const topology = {
    nodes: 5,
    witnesses: 0,
    replicas,
    desiredSync: 'ANY 1 (*)',
    settings,
    latencyMs: 1,
    clockError: 0,
  };
  const cluster = new Cluster(topology, 1, workerClass, false);
  cluster.start();
  cluster.world.runUntil(30_000);
  return cluster;
}

test('of two replicas with WAL that the next master lacks, only the one without a delay is rewound', () => {
  const cluster = settledCluster(
    [false, true].map((isDelayed) => ({ upstream: null, isDelayed })),
    Worker,
  );
  const [master, n2, n3, ...replicas] = cluster.hosts;
  for (const standby of [n2, n3]) cluster.network.setPath(master as Host, standby as Host, 'drop');
  master?.server.append(500);
  cluster.world.runUntil(30_500);
  master?.powerOff();
  cluster.world.runUntil(120_000);
  assert.deepEqual(
    replicas.map(({ state }) => state),
    ['replica:streaming', 'replica:diverged'],
  );
  assert.deepEqual(cluster.watcher.violations, []);
});

test('a promoted replica keeps its writes, also if its worker finds it down', () => {
  const cluster = settledCluster(
    [null, null].map((upstream) => ({ upstream, isDelayed: false })),
    Worker,
  );
  const host = cluster.hosts[3] as Host;
  cluster.stopWriters();
  host.server.recovery.requestPromotion();
  cluster.world.runUntil(45_000);
  assert.equal(host.state, 'replica:promoted');
  const { branch } = host.server;
  host.powerOff();
  host.powerOn();
  host.startWorker();
  cluster.world.runUntil(120_000);
  assert.equal(host.state, 'replica:diverged');
  assert.equal(host.server.branch, branch);
});

/** Where two replicas stream from after the master's host is lost for good. The second one cascades from it. */
function sourcesAfterLoss(workerClass: WorkerClass) {
  const replicas = [null, 'n1'].map((upstream) => ({ upstream, isDelayed: false }));
  const cluster = settledCluster(replicas, workerClass);
  cluster.hosts[0]?.powerOff();
  cluster.world.runUntil(90_000);
  const master = cluster.writable[0]?.name;
  assert.ok(master === 'n2' || master === 'n3');
  return cluster.hosts.slice(3).map(({ server }) => server.recovery.receiver?.sender?.server.name === master);
}

test('replicas find the new master while the old one stays away, but only by asking other servers', async () => {
  assert.deepEqual(sourcesAfterLoss(Worker), [true, true]);
  const workerClass = await mutatedCore(one('core/step.js', 'searchMaster(k, turn);', ''));
  assert.deepEqual(sourcesAfterLoss(workerClass), [false, false]);
});
