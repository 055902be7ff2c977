/** pg_basebackup writes one line in several pieces, and a reader may get each piece alone. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fillCopy } from '../../../src/process/copy/fill-copy.js';

test('each warning of pg_basebackup is reported whole and alone', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-copy-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const pieces = [
    'WARNING:  skipping special file "a"',
    '\\n',
    ' 10/20 kB',
    ' (50%%), 0/1 tablespace\\n',
    'WARNING:  skipping special file "b"\\n',
  ];
  const script = `#!/bin/sh\n${pieces.map((piece) => `printf '${piece}' >&2; sleep 0.05\n`).join('')}`;
  writeFileSync(join(folder, 'pg_basebackup'), script, { mode: 0o755 });
  const warnings: string[] = [];
  await fillCopy(
    { source: `host=${folder}`, binDirectory: folder, onWarning: (text) => warnings.push(text) },
    folder,
  );
  assert.deepEqual(warnings, ['WARNING: skipping special file "a"', 'WARNING: skipping special file "b"']);
});
