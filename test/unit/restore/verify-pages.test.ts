/** pg_checksums writes one error line in several pieces, and a reader may get each piece alone. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { verifyPages } from '../../../src/restore/copy/verify-pages.js';
import { UnusableBackup } from '../../../src/restore/recovery/recovery-failure.js';

/** `rest` is the shell code that prints what follows "error: ". */
function verifyWithError(t: TestContext, rest: string): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-checksums-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const script = `#!/bin/sh\nprintf 'pg_checksums: error: '\nsleep 0.1\n${rest}\nexit 1\n`;
  writeFileSync(join(folder, 'pg_checksums'), script, { mode: 0o755 });
  return verifyPages(folder, folder, new AbortController().signal);
}

test('a cluster without checksums passes', async (t) => {
  assert.equal(
    await verifyWithError(t, 'echo data checksums are not enabled in cluster'),
    'no page was verified, because the cluster has no checksums',
  );
});

test('the first of many damaged pages is named', async (t) => {
  const rest = `echo "failed in $3/base/5/1"
    for i in $(seq 999); do echo "pg_checksums: error: failed in $3/base/5/2"; done
    printf 'Blocks scanned:  3000\\nBad checksums:  1000\\n'`;
  await assert.rejects(verifyWithError(t, rest), (error) => {
    assert.ok(error instanceof UnusableBackup);
    assert.match(error.message, /^1000 of its pages are damaged, first: failed in base\/5\/1$/);
    return true;
  });
});
