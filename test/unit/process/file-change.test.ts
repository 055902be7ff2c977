/** The watch that replaces the frequent reading of postmaster.pid. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { FileChange } from '../../../src/process/file-change.js';
import { until } from '../../../src/testbed/until.js';

test('a watch needs the file, and ends with a write in place or with its removal', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-watch-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'postmaster.pid');
  let changes = 0;
  const file = new FileChange(path, () => changes++);
  assert.equal(file.start(), false);
  writeFileSync(path, 'ready');
  for (const change of [() => writeFileSync(path, 'stopping', { flag: 'r+' }), () => rmSync(path)]) {
    const before = changes;
    assert.deepEqual([file.start(), file.isWatched], [true, true]);
    change();
    await until('the change is reported', () => changes > before);
    assert.equal(file.isWatched, false);
  }
});
