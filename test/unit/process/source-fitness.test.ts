/** Obstacles to a rewind. Permanent ones lead to a full copy, and temporary ones to a retry. */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { rewindTo } from '../../../src/process/copy/rewind.js';
import { settleTimeline } from '../../../src/process/copy/source-fitness.js';
import { freePort } from '../../../src/testbed/free-port.js';

/**
 * A source that shows its checkpoint from poll `settledAt` on, and whose CHECKPOINT fails with `sqlState`.
 */
function source(settledAt: number, sqlState: string | null) {
  let polls = 0;
  return async (text: string) => {
    if (text === 'checkpoint' && sqlState !== null)
      throw Object.assign(new Error('canceled'), { code: sqlState });
    if (!text.startsWith('select')) return { rows: [] };
    polls += 1;
    return { rows: [{ settled: polls >= settledAt }] };
  };
}

const patient = { timeoutMs: 60_000, pauseMs: 1 };
const impatient = { timeoutMs: 0, pauseMs: 1 };

test('a slow checkpoint is awaited, with or without the privilege to request one', async () => {
  assert.equal(await settleTimeline(source(5, '57014'), patient), null);
  assert.equal(await settleTimeline(source(5, '42501'), patient), null);
});

test('the source is unfit only if no checkpoint comes and none may be requested', async () => {
  assert.match((await settleTimeline(source(1000, '42501'), impatient)) ?? '', /grant pg_checkpoint/);
  await assert.rejects(settleTimeline(source(1000, '57014'), impatient), /has written no checkpoint/);
  await assert.rejects(settleTimeline(source(1000, '53300'), patient), /canceled/);
});

test('an unreachable source leads to a retry, and the data is untouched', async () => {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'pgkeeper-rewind-'));
  try {
    const port = await freePort('127.0.0.1');
    const request = { source: `host=127.0.0.1 port=${port} user=u`, dataDirectory, program: '/bin/true' };
    await assert.rejects(rewindTo(request), /ECONNREFUSED/);
    assert.deepEqual(readdirSync(dataDirectory), []);
  } finally {
    rmSync(dataDirectory, { recursive: true });
  }
});
