/** What keeps a server from being rewound: lasting causes lead to a copy of everything, passing ones to another try. */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { rewindTo } from '../../../src/process/copy/rewind.js';
import { settleTimeline } from '../../../src/process/copy/source-fitness.js';
import { freePort } from '../../../src/testbed/free-port.js';

/** A source whose checkpoint is there at the look of that number, and whose CHECKPOINT ends with that SQLSTATE. */
function source(settledAt: number, sqlState: string | null) {
  let looks = 0;
  return async (text: string) => {
    if (text === 'checkpoint' && sqlState !== null)
      throw Object.assign(new Error('canceled'), { code: sqlState });
    if (!text.startsWith('select')) return { rows: [] };
    looks += 1;
    return { rows: [{ settled: looks >= settledAt }] };
  };
}

const patient = { boundMs: 60_000, pauseMs: 1 };
const impatient = { boundMs: 0, pauseMs: 1 };

test('a checkpoint that takes longer than its command is waited for, with and without the right to ask for one', async () => {
  assert.equal(await settleTimeline(source(5, '57014'), patient), null);
  assert.equal(await settleTimeline(source(5, '42501'), patient), null);
});

test('only where nobody may ask for a checkpoint, and none comes, the source is unfit', async () => {
  assert.match((await settleTimeline(source(1000, '42501'), impatient)) ?? '', /grant pg_checkpoint/);
  await assert.rejects(settleTimeline(source(1000, '57014'), impatient), /has written no checkpoint/);
  await assert.rejects(settleTimeline(source(1000, '53300'), patient), /canceled/);
});

test('a source that takes no connection is tried again, and the data stay as they are', async () => {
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
