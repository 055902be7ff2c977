/** PostgreSQL programs that the servers' user cannot run are refused before a cluster is created. */
import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findPostgres } from '../../../src/process/find-postgres.js';

test('root gets advice if the programs are in a folder that other users cannot enter', (context) => {
  if (process.getuid?.() !== 0) return context.skip('needs root: other users run PostgreSQL as themselves');
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-bin-'));
  try {
    for (const name of ['postgres', 'initdb', 'pg_ctl'])
      writeFileSync(join(folder, name), '#!/bin/sh\necho "postgres (PostgreSQL) 15.4"\n', { mode: 0o755 });
    chmodSync(folder, 0o700);
    assert.throws(() => findPostgres(folder), /cannot run the programs in .*apt-get install postgresql/);
    chmodSync(folder, 0o755);
    assert.equal(findPostgres(folder).major, 15);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
