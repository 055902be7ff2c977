/** PostgreSQL programs of an unknown version, and those that the servers' user cannot run, are refused before a cluster is created. */
import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { findPostgres, readAnyInstallation } from '../../../src/process/find-postgres.js';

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

test('a relative folder becomes absolute, because the programs run in another working directory', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-bin-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  chmodSync(folder, 0o755);
  for (const name of ['postgres', 'initdb', 'pg_ctl'])
    writeFileSync(join(folder, name), '#!/bin/sh\necho "postgres (PostgreSQL) 17.4"\n', { mode: 0o755 });
  assert.equal(findPostgres(relative('.', folder)).binDirectory, folder);
});

test('an unknown version is refused with the supported range and advice, and is still found for a node', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-bin-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  chmodSync(folder, 0o755);
  for (const [version, advice] of [
    [`${oldestMajor - 1}.22`, 'pg_upgrade'],
    ['9.6.24', 'pg_upgrade'],
    [`${newestMajor + 1}devel`, `a release of pgkeeper that supports ${newestMajor + 1}`],
  ] as const) {
    for (const name of ['postgres', 'initdb', 'pg_ctl'])
      writeFileSync(join(folder, name), `#!/bin/sh\necho "postgres (PostgreSQL) ${version}"\n`, {
        mode: 0o755,
      });
    assert.throws(
      () => findPostgres(folder),
      new RegExp(`${version}, .* ${oldestMajor} to ${newestMajor}; .*${advice}`),
    );
    assert.deepEqual(readAnyInstallation(folder), {
      binDirectory: folder,
      major: Number.parseInt(version, 10),
      version,
    });
  }
});
