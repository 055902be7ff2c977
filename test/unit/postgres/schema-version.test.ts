/** Which versions of the SQL objects the program accepts, and how it reports a mismatch. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkSchemaVersion } from '../../../src/postgres/registry/schema-version.js';

test('objects of another patch release are compatible', () => {
  assert.deepEqual(checkSchemaVersion({ kind: 'migration', version: '0.2.7' }, '0.2.0'), {
    kind: 'usable',
    version: '0.2.7',
  });
});

test('older objects are accepted, with upgrade advice that matches how they were installed', () => {
  const found = (['extension', 'migration'] as const).map((kind) =>
    checkSchemaVersion({ kind, version: '0.1.0' }, '0.2.0'),
  );
  for (const verdict of found) {
    assert.ok(verdict.kind === 'differs');
    assert.match(verdict.reason, /objects have version 0\.1\.0, this program is 0\.2\.0/);
  }
  const [extension, migration] = found.map((verdict) => ('fix' in verdict ? verdict.fix : ''));
  assert.match(extension ?? '', /ALTER EXTENSION pg_keeper UPDATE/);
  assert.match(migration ?? '', /pgkeeper migrate/);
});

test('newer objects are accepted; missing or foreign ones are not', () => {
  const newer = checkSchemaVersion({ kind: 'migration', version: '1.0.0' }, '0.2.0');
  assert.equal(newer.kind, 'differs');
  assert.equal(checkSchemaVersion({ kind: 'missing' }, '0.2.0').kind, 'unusable');
  assert.equal(checkSchemaVersion({ kind: 'foreign', detail: 'theirs' }, '0.2.0').kind, 'unusable');
});
