/** How `pgkeeper pause` finds out that the master's worker has acted on the pause. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { untilWorkerHasPolled } from '../../../src/cluster/polls/master-worker-polls.js';

/** Each sample is the server's time, and that of the worker's last statement. The first is the start. */
async function follow(samples: readonly (readonly [number, number | null])[], sessions = 1) {
  let reads = 0;
  const confirmed = await untilWorkerHasPolled(async () => {
    const [now, lastStatement] = samples[reads++] ?? assert.fail('it read more samples than it needs');
    return { now, sessions, lastStatement };
  });
  return { confirmed, reads };
}

test('earlier statements, and those of one burst, do not count as further polls', async () => {
  const times = [900, 900, 1100, 1110, 1120, 2100, 2100, 3100];
  const samples = times.map((time) => [Math.max(1000, time), time] as const);
  assert.deepEqual(await follow(samples), { confirmed: true, reads: times.length });
});

test('a worker that hangs or is missing confirms nothing', async () => {
  const hung = [1000, 5000, 12_000].map((now) => [now, 900] as const);
  assert.deepEqual(await follow(hung), { confirmed: false, reads: 3 });
  const missing = [1000, 1100].map((now) => [now, null] as const);
  assert.deepEqual(await follow(missing, 0), { confirmed: false, reads: 2 });
});
