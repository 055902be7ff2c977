/** Which clone_command `clone` and `join` use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cloneCommandOf } from '../../../src/host/standby/clone-command.js';
import type { FileEntry } from '../../../src/process/configuration-file.js';

const source = { cloneCommand: 'of the source' };
const empty = { entries: [] };
const inFile = (path: string) => ({
  entries: [{ name: 'pg_keeper.clone_command', value: 'of this host', path } as FileEntry],
});
const configured = inFile('/etc/postgresql.conf');

test("the flag goes before this host's setting, and that before the source's", () => {
  assert.equal(cloneCommandOf({ cloneCommand: 'flag' }, configured, source), 'flag');
  assert.equal(cloneCommandOf({ cloneCommand: '' }, configured, source), '');
  assert.equal(cloneCommandOf({}, configured, source), 'of this host');
  assert.equal(cloneCommandOf({}, empty, source), 'of the source');
});

test("this host's value of pgkeeper set, which may be of a former cluster, does not count", () => {
  assert.equal(cloneCommandOf({}, inFile('/etc/pgkeeper.set.conf'), source), 'of the source');
});

test('a flag of pg_basebackup selects it, and contradicts --clone-command', () => {
  assert.equal(cloneCommandOf({ rateLimit: '1M' }, configured, source), '');
  assert.throws(
    () => cloneCommandOf({ tablespaceMapping: ['/a=/b'], cloneCommand: 'x' }, empty, source),
    /do not apply/,
  );
});
