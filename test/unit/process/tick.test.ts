/** Periodic jobs share their wake-ups, and keep their intervals. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { untilTickMs } from '../../../src/process/tick.js';

test('jobs that began at different times wake up together', () => {
  const wakeAt = (everyMs: number, now: number) => now + untilTickMs(everyMs, now);
  assert.deepEqual(
    [wakeAt(2000, 28_017), wakeAt(3000, 27_450), wakeAt(10_000, 21_003)],
    [30_000, 30_000, 30_000],
  );
});

test('a timer that fires a moment early waits for the next tick', () => {
  assert.equal(untilTickMs(2000, 3999), 2001);
});

test('a job that ran late does not delay the next run', () => {
  assert.equal(untilTickMs(5000, 14_200), 800);
});
