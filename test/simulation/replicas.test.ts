/** Clusters with replicas under random faults, and the rules of a replica's worker taken out one by one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { quick } from '../support/part.js';
import { withReplicaHosts } from './faults/replica-plan.js';
import type { WorkerClass } from './model/host.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { one } from './mutations/mutation.js';
import { run } from './runs/run.js';

const firstViolation = (seed: number, workerClass: WorkerClass) =>
  run({ ...withReplicaHosts(seed), workerClass, stopAtFirst: true }).violations[0];

const seeds = Array.from({ length: 30 }, (_, i) => i + 1);

test('clusters with replicas end without a violation', () => {
  for (const seed of quick ? seeds.slice(0, 10) : seeds)
    assert.equal(firstViolation(seed, Worker), undefined, `npm run soak -- --replicas --seed ${seed}`);
});

for (const [mistake, rule, replacements] of [
  ['never looks for a new master', 'L1', one('core/step.js', 'searchMaster(k, turn);', '')],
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
