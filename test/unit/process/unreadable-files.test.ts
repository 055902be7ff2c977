/** Which unreadable files count as obstacles to a rewind or a copy. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { oddFiles } from '../../../src/process/copy/odd-files.js';
import { holdsNoServer } from '../../../src/process/copy/replacement.js';
import { temporaryFor } from '../../../src/process/files/access.js';

test('a file that a killed worker has left in pg_stat_tmp is no obstacle', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  t.after(() => rmSync(data, { recursive: true }));
  mkdirSync(join(data, 'pg_stat_tmp'));
  for (const path of ['secret', 'pg_stat_tmp/pgsql_tmp.pgkeeper.diagnosis.7.pgkeeper'])
    writeFileSync(join(data, path), '', { mode: 0 });
  assert.deepEqual(
    (await oddFiles(data)).map(({ path, kind }) => [path, kind]),
    [['secret', 'unreadable']],
  );
});

test('an emptied data directory still counts as empty while the worker writes a file', (t) => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  t.after(() => rmSync(data, { recursive: true }));
  writeFileSync(temporaryFor(join(data, 'pgkeeper.nodes')), '');
  assert.equal(holdsNoServer(data), true);
  writeFileSync(join(data, 'notes.pgkeeper'), '');
  assert.equal(holdsNoServer(data), false);
});
