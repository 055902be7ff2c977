/** Many requests share one read. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sharedRead } from '../../../src/http/shared-read.js';

test('a read runs only when asked, once at a time, and is kept from its end', async () => {
  let now = 0;
  const ends: ((value: number) => void)[] = [];
  const read = sharedRead(
    () => new Promise<number>((end) => ends.push(end)),
    1000,
    () => now,
  );
  assert.equal(ends.length, 0);
  const first = read();
  now = 5000;
  assert.equal(read(), first);
  ends[0]?.(7);
  assert.equal(await first, 7);
  now = 5999;
  assert.equal(read(), first);
  now = 6000;
  assert.notEqual(read(), first);
  assert.equal(ends.length, 2);
});

test('a failed read is tried again after the same time', async () => {
  let now = 0;
  const read = sharedRead(
    async () => (now === 0 ? Promise.reject(new Error('down')) : 'up'),
    1000,
    () => now,
  );
  await assert.rejects(read(), /down/);
  now = 999;
  await assert.rejects(read(), /down/);
  now = 1000;
  assert.equal(await read(), 'up');
});
