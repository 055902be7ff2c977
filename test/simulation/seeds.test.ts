/** Runs clusters under random faults, with fixed seeds and with fresh seeds at every run. */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { everything, quick } from '../support/part.js';
import { optimizeLightly } from './runs/optimizer.js';
import { run } from './runs/run.js';

optimizeLightly();

/** The full count meets every kind of fault many times. */
const fixedSeeds = quick ? 45 : everything ? 250 : 100;
const freshSeeds = quick ? 15 : everything ? 150 : 60;

function assertNoViolation(seeds: Iterable<number>): void {
  const failures: string[] = [];
  for (const seed of seeds) {
    const { violations, topology } = run({ seed, workerClass: Worker });
    const [first] = violations;
    if (first === undefined) continue;
    const settings = `${topology.nodes} nodes, synchronous_standby_names '${topology.desiredSync}'`;
    failures.push(`seed ${seed} (${settings}): ${first.rule} at ${Math.round(first.at)} ms: ${first.what}`);
  }
  assert.deepEqual(failures, [], 'repeat one with: npm run soak -- --seed SEED');
}

test('fixed seeds end without a violation', () => {
  assertNoViolation(Array.from({ length: fixedSeeds }, (_, i) => i + 1));
});

test('fresh seeds end without a violation', (context) => {
  const first = randomInt(1_000_000, 1_000_000_000);
  context.diagnostic(`seeds ${first} to ${first + freshSeeds - 1}`);
  assertNoViolation(Array.from({ length: freshSeeds }, (_, i) => first + i));
});

test('a promoted server that waits for a majority notices a RESET of its commit hold', () => {
  assertNoViolation([701727274]);
});

// docs/internals/testing.md describes these. A change of the model gives a seed other faults.
for (const [seed, todo] of [
  [595281571, 'a known gap: a needed member of R lacks WAL that every other node has removed'],
  [739197693, 'a known gap: the only candidate lacks WAL that every other node has removed'],
  [739199498, 'a known gap: a master in maintenance does not stand again'],
  [749890818, 'the checker counts a node that is being removed'],
] as const)
  test(`seed ${seed} ends without a violation`, { todo, skip: !everything }, () => assertNoViolation([seed]));
