/** The texts that `init` and `join` write: marked blocks, rules of pg_hba.conf, units and settings. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { neededForMinority } from '../../../src/core/replication/sync-plan.js';
import {
  formatLine,
  isShownInFull,
  textOfRules,
  withoutShared,
} from '../../../src/host/machine/hba-rules.js';
import { withBlock, withoutBlock } from '../../../src/host/machine/marked-block.js';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { storePassword } from '../../../src/host/machine/password.js';
import { socketFolder } from '../../../src/host/machine/server-settings.js';
import { workerUnit } from '../../../src/host/units/unit-files.js';
import { readDataDirectory } from '../../../src/process/data-directory.js';
import { findSharedBlock } from '../../../src/settings/hba/shared-block.js';
import { sharedSettings } from '../../../src/setup/join/settings.js';
import { listenEdits } from '../../../src/setup/set-address/local-files.js';
import { shippedFile } from '../../../src/terminal/version.js';

test('a block is replaced in its place, and the text around it stays', () => {
  const once = `${withBlock('a = 1\r\nb = 2', ['x = 1'], 'bottom')}c = 3\n`;
  const twice = withBlock(once, ['x = 2'], 'bottom');
  assert.equal(twice, 'a = 1\r\nb = 2\n# BEGIN pgkeeper\nx = 2\n# END pgkeeper\nc = 3\n');
  assert.equal(
    withoutBlock(twice, () => false),
    'a = 1\r\nb = 2\nc = 3\n',
  );
  assert.throws(() => withBlock('# BEGIN pgkeeper\nmine = 1\n', [], 'top'), /no "# END pgkeeper"/);
});

const rule = (user: string, method: string, more = {}) => ({
  ...{ type: 'host', database: ['all'], user_name: [user], address: '10.0.0.0', netmask: '255.255.240.0' },
  ...{ auth_method: method, options: null, ...more },
});

test('a rule is written as PostgreSQL reads it', () => {
  const mapped = { address: 'fd00::', netmask: 'ffff:ffc0::', options: ['map=a b'] };
  assert.equal(formatLine(rule('a#b', 'ident', mapped)), 'host all "a#b" fd00::/26 ident map="a b"');
  assert.equal(
    formatLine(rule('u', 'md5', { netmask: '255.0.255.0' })),
    'host all u 10.0.0.0 255.0.255.0 md5',
  );
});

test('a rule is not rebuilt from a view that may hide a part of it', () => {
  assert.ok(isShownInFull(rule('+staff', 'md5'), []));
  assert.ok(!isShownInFull(rule('+staff', 'md5'), ['+staff']));
  assert.ok(!isShownInFull(rule('u', 'md5', { options: ['clientcert=verify-full'] }), []));
  for (const method of ['cert', 'gss', 'pam', 'ldap']) assert.ok(!isShownInFull(rule('u', method), []));
});

test("the master's shared rules stay shared on a node that joins", () => {
  const shared = { text: '# mine\nhost all guest 10.0.0.1/20 md5\n', setAt: '2026-01-01T00:00:00.000000Z' };
  const own = withoutShared(
    [rule('pgkeeper', 'md5'), rule('guest', 'md5'), rule('all', 'reject')],
    shared.text,
  );
  assert.deepEqual(own, [rule('pgkeeper', 'md5'), rule('all', 'reject')]);
  const text = textOfRules({ own, shared }, 'pgkeeper');
  assert.equal(findSharedBlock(text)?.text, shared.text);
  assert.deepEqual(text.match(/(?<=^\w+ all )\w+/gm), ['pgkeeper', 'guest', 'all']);
});

test('a path stays one word in the unit, and systemd expands nothing in it', () => {
  const template = readFileSync(shippedFile('deploy/pgkeeper.service'), 'utf8');
  const places = { dataDirectory: '/srv/a "b" $& 50%', configFile: '', binDirectory: '' };
  const unit = workerUnit(template, { ...places, user: 'pg', gid: 7, program: ['/bin/k'] }, 'pg.service');
  assert.ok(unit.includes('\nExecStart="/bin/k" "worker" "-D" "/srv/a \\"b\\" $$& 50%%"\n'), unit);
  assert.match(unit, /^After=.* pg\.service$/m);
  assert.doesNotMatch(unit, /^EnvironmentFile/m);
});

test("a new node takes over neither the master's own names nor its worker's overrides", () => {
  const lines = [
    ['work_mem', '7MB', 'postgresql.auto.conf'],
    ['synchronous_standby_names', '*', 'postgresql.conf'],
    ['synchronous_standby_names', 'pgkeeper_hold', 'postgresql.auto.conf'],
    ['pg_keeper.node_name', 'n1', 'postgresql.conf'],
    ['pg_keeper.http_listen', '10.0.0.1:8008', 'postgresql.conf'],
    ['hba_file', '/etc/x', 'postgresql.conf'],
  ].map(([name, value, file]) => ({ name, value, file: `/data/${file}` }));
  assert.deepEqual(sharedSettings(lines as never), { work_mem: '7MB', synchronous_standby_names: '*' });
});

test('auto_sync asks for as many standbys as the largest minority has voters', () => {
  const needed = (nodes: number, witnesses = 0) =>
    neededForMinority({
      voters: [...Array(nodes).fill({ kind: 'node' }), ...Array(witnesses).fill({ kind: 'witness' })],
    } as never);
  assert.deepEqual(
    [2, 3, 4, 5, 6, 7].map((nodes) => needed(nodes)),
    [1, 1, 1, 2, 2, 3],
  );
  assert.equal(needed(2, 3), 1);
});

test('a password file that the operator copied into place becomes private to the owner', (t) => {
  const home = mkdtempSync(join(tmpdir(), 'pgkeeper-passfile-'));
  t.after(() => rmSync(home, { recursive: true }));
  const { uid, gid } = process.getuid?.() === 0 ? { uid: 4321, gid: 4321 } : statSync(home);
  const [folder, file] = [join(home, '.pgkeeper'), join(home, '.pgkeeper', 'a.pgpass')];
  mkdirSync(folder, { mode: 0o700 });
  writeFileSync(file, '*:*:*:pgkeeper:secret\n', { mode: 0o644 });
  storePassword({ name: 'pg', uid, gid, home }, file, 'pgkeeper', 'secret');
  assert.deepEqual(
    [statSync(folder).uid, statSync(file).uid, statSync(file).mode & 0o777],
    [uid, uid, 0o600],
  );
  assert.equal(readFileSync(file, 'utf8'), '*:*:*:pgkeeper:secret\n');
});

test('nodes of two clusters with one name and one port get different folders for their sockets', (t) => {
  const home = mkdtempSync(join(tmpdir(), 'pgkeeper-socket-'));
  t.after(() => rmSync(home, { recursive: true }));
  const owner = { ...ownerFor(home), home };
  // No server can have this port, so the lock files disturb none.
  const port = 100_000 + process.pid;
  const folderOf = (cluster: string) => socketFolder(owner, join(home, cluster), 'n1', port);
  for (let usual = folderOf('a'); !usual.includes('/socket-'); usual = folderOf('a')) {
    const lock = join(usual, `.s.PGSQL.${port}.lock`);
    writeFileSync(lock, `${process.pid}\n/another/server\n`, { flag: 'wx' });
    t.after(() => rmSync(lock));
  }
  assert.match(folderOf('b'), /\/socket-n1-/);
  assert.notEqual(folderOf('a'), folderOf('b'));
});

test('set-address keeps a former address in listen_addresses only while the host has it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'listen-'));
  try {
    const former = ['127.0.0.1', '192.0.2.1'];
    writeFileSync(join(folder, 'PG_VERSION'), '15\n');
    writeFileSync(
      join(folder, 'postgresql.conf'),
      withBlock('', [`listen_addresses = '${former}'`], 'bottom'),
    );
    const directory = readDataDirectory(folder);
    const [edit] = await listenEdits(directory, ['127.0.0.2'], former);
    assert.match(edit?.text ?? '', /to '127\.0\.0\.1,127\.0\.0\.2' in/);
  } finally {
    rmSync(folder, { recursive: true });
  }
});
