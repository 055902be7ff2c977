/** A worker exits if it cannot see its server's processes, but not if the server has just been stopped. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type pg from 'pg';
import { isSeen } from '../../../src/cluster/connection/unseen-server.js';

const dataDirectory = mkdtempSync(join(tmpdir(), 'pgkeeper-unseen-'));
after(() => rmSync(dataDirectory, { recursive: true }));

function sessionThatAnswers(times: number): pg.Client {
  let left = times;
  const query = async () => {
    if (left-- === 0) throw new Error('the session has ended');
    return { rows: [{ pid: 1 }] };
  };
  return { query } as unknown as pg.Client;
}

test('a backend that answers but is missing from the process list counts as invisible', async () => {
  assert.equal(await isSeen(sessionThatAnswers(2), dataDirectory), false);
});

test('a backend that has exited in the meantime proves nothing', async () => {
  await assert.rejects(isSeen(sessionThatAnswers(1), dataDirectory), /the session has ended/);
});
