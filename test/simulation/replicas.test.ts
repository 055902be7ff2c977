/** Clusters with replicas under random faults, and the rules of a replica's worker taken out one by one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { quick } from '../support/part.js';
import { withReplicaHosts } from './faults/replica-plan.js';
import { Cluster } from './model/cluster.js';
import type { WorkerClass } from './model/host.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { one } from './mutations/mutation.js';
import { run, topologyOf } from './runs/run.js';

const firstViolation = (seed: number, workerClass: WorkerClass) =>
  run({ ...withReplicaHosts(seed), workerClass, stopAtFirst: true }).violations[0];

const seeds = Array.from({ length: 20 }, (_, i) => i + 1);

test('clusters with replicas end without a violation', () => {
  for (const seed of quick ? seeds.slice(0, 10) : seeds)
    assert.equal(firstViolation(seed, Worker), undefined, `npm run soak -- --replicas --seed ${seed}`);
});

for (const [mistake, rule, replacements] of [
  ['rewinds a delayed replica', 'R2', one('core/roles/replica.js', 'ours.isDelayed !== true', 'true')],
  ['connects to every node', 'R3', one('core/links/links.js', 'if (!isReplica(k))', 'if (true)')],
] as const)
  test(`the runs expose a replica's worker that ${mistake}`, {
    skip: quick && 'not in a quick run',
  }, async () => {
    const { workerClass, remove } = await mutatedCore(replacements);
    try {
      assert.ok(seeds.some((seed) => firstViolation(seed, workerClass)?.rule === rule));
    } finally {
      remove();
    }
  });

/** Where two replicas stream from after the master's host is lost for good. The second one cascades from it. */
function sourcesAfterLoss(workerClass: WorkerClass) {
  const replicas = [null, 'n1'].map((upstream) => ({ upstream, isDelayed: false }));
  const settings = { ...topologyOf(1).settings, keepaliveTimeMs: 1000, leaseTtlMs: 2000 };
  const topology = {
    nodes: 5,
    witnesses: 0,
    replicas,
    wish: 'ANY 1 (*)',
    settings,
    latencyMs: 1,
    clockError: 0,
  };
  const cluster = new Cluster(topology, 1, workerClass, false);
  cluster.start();
  cluster.world.runUntil(30_000);
  cluster.hosts[0]?.powerOff();
  cluster.world.runUntil(90_000);
  const master = cluster.writable[0]?.name;
  assert.ok(master === 'n2' || master === 'n3');
  return cluster.hosts.slice(3).map(({ server }) => server.recovery.receiver?.sender?.server.name === master);
}

test('replicas find the new master while the old one stays away, but only by asking other servers', async () => {
  assert.deepEqual(sourcesAfterLoss(Worker), [true, true]);
  const { workerClass, remove } = await mutatedCore(one('core/step.js', 'searchMaster(k, turn);', ''));
  try {
    assert.deepEqual(sourcesAfterLoss(workerClass), [false, false]);
  } finally {
    remove();
  }
});
