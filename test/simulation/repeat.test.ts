/** A seed always gives the same run, whatever ran before it. A failing run can be shrunk. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { quick } from '../support/part.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { mutationNamed, optionsFor, replacementsOf } from './mutations/mutations.js';
import { optimizeLightly } from './runs/optimizer.js';
import { run } from './runs/run.js';
import { shrink, smallest } from './runs/shrink.js';

optimizeLightly();

function digest(seed: number): string {
  const { cluster, violations } = run({ seed, workerClass: Worker, recording: true });
  const hash = createHash('sha256');
  for (const line of cluster.world.transcript ?? []) hash.update(line);
  hash.update(JSON.stringify([cluster.world.count, [...cluster.decisions], violations]));
  return hash.digest('hex');
}

test('the same seed gives the same run, event by event', () => {
  const seeds = quick ? [11, 12, 13] : [11, 12, 13, 14, 15, 16];
  const first = seeds.map(digest);
  assert.equal(new Set(first).size, seeds.length, 'different seeds give different runs');
  // Reverse the order, so that state left behind by one run cannot be what makes the digests equal.
  assert.deepEqual([...seeds].reverse().map(digest).reverse(), first);
});

test('shrinking finds the smallest set that still fails', () => {
  const fails = (kept: readonly number[]) => kept.includes(3) && kept.includes(12);
  assert.deepEqual(smallest([...Array(20).keys()], fails), [3, 12]);
  assert.deepEqual(
    smallest([1, 2, 3], () => true),
    [],
  );
});

test('a run that breaks a rule is shrunk to one that breaks the same rule with fewer faults', async () => {
  const mutation = mutationNamed('the majority is one vote too small');
  const workerClass = await mutatedCore(replacementsOf(mutation));
  for (const seed of [...(mutation.seeds ?? []), ...Array.from({ length: 60 }, (_, i) => i + 1)]) {
    const options = { ...optionsFor(mutation, seed), workerClass };
    const original = run({ ...options, stopAtFirst: true });
    const rule = original.violations[0]?.rule;
    if (rule === undefined) continue;
    const smaller = shrink(options, rule);
    assert.ok(smaller.only.length < original.faults.length);
    const { violations } = run({ ...options, ...smaller, stopAtFirst: true });
    assert.ok(violations.some((found) => found.rule === rule));
    return;
  }
  assert.fail('no seed broke a rule');
});
