/** Which replicas a worker asks about a take-over, and for how long. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { askRemaining } from '../../../src/daemon/jobs/take-over-watch.js';

test('the answer of a replica at the first site does not end the wait for the second site', async () => {
  const [answered, reachable] = [new Set<string>(), new Set(['host=near'])];
  const asked: string[] = [];
  const round = (): Promise<boolean> =>
    askRemaining(['host=near', 'host=far'], answered, async (conninfo) => {
      asked.push(conninfo);
      return reachable.has(conninfo);
    });
  assert.equal(await round(), false);
  reachable.add('host=far');
  assert.equal(await round(), true);
  assert.deepEqual(asked, ['host=near', 'host=far', 'host=far']);
});

test('a cluster without replicas has nobody to wait for', async () => {
  assert.equal(await askRemaining([], new Set(), () => assert.fail()), true);
});
