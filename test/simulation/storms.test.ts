/**
 * Storms lose no commit and cause no second master. They are also harsh enough to expose a core that would.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { quick } from '../support/part.js';
import { underStorms } from './faults/storm-plan.js';
import type { WorkerClass } from './model/host.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { one } from './mutations/mutation.js';
import { optimizeLightly } from './runs/optimizer.js';
import { run } from './runs/run.js';

optimizeLightly();

const firstViolation = (seed: number, workerClass: WorkerClass) =>
  run({ ...underStorms(seed), workerClass, stopAtFirst: true }).violations[0];

const seeds = Array.from({ length: 80 }, (_, i) => i + 1);

test('storms end without a violation', () => {
  for (const seed of quick ? seeds.slice(0, 10) : seeds)
    assert.equal(firstViolation(seed, Worker), undefined, `npm run soak -- --storms --seed ${seed}`);
});

test('storms expose an election that ignores the cluster states of witnesses and the WAL of nodes', {
  skip: quick && 'not in a quick run',
}, async () => {
  const workerClass = await mutatedCore([
    ...one('core/election/repoint.js', 'return best?.link ?? null;', 'return null;'),
    ...one('core/lease/witness.js', 'return witnessAhead(k, ours)?.row ?? ours;', 'return ours;'),
  ]);
  assert.ok(seeds.some((seed) => /^S[123]$/.test(firstViolation(seed, workerClass)?.rule ?? '')));
});
