/** A cluster survives tolerable faults without a new master or a new epoch, and recovers fully (L2). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { everything, quick } from '../support/part.js';
import { describeFault } from './faults/fault-plan.js';
import { runHarmless } from './faults/harmless.js';
import { mutatedCore } from './mutations/mutated-core.js';
import { one } from './mutations/mutation.js';
import { optimizeLightly } from './runs/optimizer.js';
import { perform } from './scenarios/scenario.js';

optimizeLightly();

const seeds = quick ? 25 : everything ? 200 : 80;

test('tolerable faults, one at a time, cause no failover', () => {
  const failures: string[] = [];
  for (let seed = 1; seed <= seeds; seed++) {
    const { violation, faults } = runHarmless(seed, Worker);
    const last = faults.at(-1);
    if (violation !== null)
      failures.push(
        `seed ${seed}: ${violation.rule}: ${violation.what}; ${last === undefined ? '' : describeFault(last)}`,
      );
  }
  assert.deepEqual(failures, []);
});

test('a cluster without faults keeps its master when keepalive_count is 1', () => {
  for (const names of ['', 'ANY 1 (n1, n2, n3)']) {
    const settings = { keepaliveTimeMs: 2000, keepaliveCount: 1, leaseTtlMs: 1333 };
    const quiet = { name: 'quiet', why: '', setting: { nodes: 3, names, settings }, script: () => undefined };
    assert.equal(perform(quiet, 1, Worker).failure, null, names);
  }
});

test('L2 is reported when a worker gives up on its master server too early', async () => {
  const workerClass = await mutatedCore(
    one(
      'core/roles/master.js',
      'if (!isLeftAlone(k) && isFrozen(k, turn, m))',
      'if (k.now - m.ownAliveAt >= k.settings.keepaliveTimeMs)',
    ),
  );
  assert.equal(runHarmless(1, workerClass).violation?.rule, 'L2');
});
