/** The one polling loop. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pollUntil, readUntil } from '../../../src/poll-until.js';

const expired = { everyMs: 1, timeoutMs: -1 };

test('null and false mean not yet, and 0 is a result', async () => {
  const results = [null, false, 0, 1];
  assert.equal(await pollUntil({ everyMs: 1, timeoutMs: 60_000 }, () => results.shift()), 0);
});

test('it polls once even when no time is left, and passes an error on', async () => {
  assert.equal(await pollUntil(expired, () => 'found'), 'found');
  assert.equal(await pollUntil(expired, () => false), null);
  assert.equal(
    await readUntil(
      expired,
      async () => 7,
      () => false,
    ),
    7,
  );
  await assert.rejects(
    pollUntil(expired, () => assert.fail('broken')),
    /broken/,
  );
});

test('progress restarts the timeout', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const progress = () => String(Math.min(now, 10));
  assert.equal(await pollUntil({ everyMs: 1, timeoutMs: 3, progress }, () => ++now < 0), null);
  assert.equal(now, 14);
});
