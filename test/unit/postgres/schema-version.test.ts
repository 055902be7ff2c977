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

test('versions are compared as numbers, so 0.10.0 comes after 0.9.0 and is not 0.1.0', () => {
  const fixFor = (objects: string, program: string) => {
    const verdict = checkSchemaVersion({ kind: 'migration', version: objects }, program);
    return verdict.kind === 'differs' ? verdict.fix : verdict.kind;
  };
  for (const [older, newer] of [
    ['0.9.0', '0.10.0'],
    ['0.1.0', '0.10.0'],
    ['0.10.0', '1.0.0'],
  ] as const) {
    assert.equal(fixFor(older, newer), 'on the master: pgkeeper migrate');
    assert.equal(fixFor(newer, older), 'install the newer pgkeeper on this host');
  }
  assert.equal(fixFor('0.10.0', '0.10.1'), 'usable');
});
