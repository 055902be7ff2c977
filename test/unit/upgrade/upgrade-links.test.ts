/** When a standby may link its own files in a major upgrade, and what the upgrade may remove. On real files. */
import assert from 'node:assert/strict';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { postgresFolders } from '../../../src/process/copy/data-layout.js';
import { parseWarnings } from '../../../src/process/program-warnings.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { firstUsedBeyond } from '../../../src/upgrade/host/cluster-files.js';
import { discardWorkFolder, workFolderOf } from '../../../src/upgrade/host/folders.js';
import { linkStandby, type MastersFiles } from '../../../src/upgrade/host/links.js';
import {
  describeUpgrade,
  type Manifest,
  readFileContents,
  stampRelations,
} from '../../../src/upgrade/host/manifest.js';

const root = mkdtempSync(join(tmpdir(), 'pgkeeper-unit-'));
after(() => rmSync(root, { recursive: true, force: true }));

type Files = Record<string, string | Buffer>;

function cluster(files: Files): string {
  const path = mkdtempSync(join(root, 'cluster-'));
  for (const name of postgresFolders) mkdirSync(join(path, name));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(path, name)), { recursive: true });
    writeFileSync(join(path, name), content);
  }
  return path;
}

/** Links base/1/N00 to base/5/N01, as pg_upgrade would. `during` runs before that, and `later` after it. */
async function upgrade(files: Files, during = (_old: string) => {}, later = (_fresh: string) => {}) {
  const old = cluster(files);
  const stamps = await stampRelations(old, 14);
  during(old);
  const fresh = cluster({
    'base/5/1259': 'catalog'.repeat(100_000),
    'base/5/empty': '',
    'base/5/201_init': 'new',
    'pg_replslot/s/state': 's',
  });
  for (const name of readdirSync(join(old, 'base/1')).filter((one) => !one.endsWith('_init')))
    linkSync(join(old, 'base/1', name), join(fresh, 'base/5', name.replace('00', '01')));
  later(fresh);
  return { fresh, found: await describeUpgrade(stamps, fresh, 18) };
}

async function link(masters: Files, old: string, change = (manifest: Manifest) => manifest): Promise<string> {
  const { fresh, found } = await upgrade(masters);
  assert.ok(found.kind === 'unchanged');
  const master: MastersFiles = {
    manifest: change(found.manifest),
    contents: readFileContents(fresh, found.manifest),
    firstUsedBeyond: (lengths) => firstUsedBeyond(fresh, lengths),
  };
  await linkStandby({ old, fresh: join(old, 'new'), fromMajor: 14 }, master);
  return join(old, 'new');
}

/** `u` is a page in use, and `-` one that only an extension of the relation has written. */
const pages = (kinds: string): Buffer =>
  Buffer.concat([...kinds].map((kind) => Buffer.alloc(8192, kind === 'u' ? 1 : 0)));

test('a standby links the forks and segments that it has, and takes only new files from the master', async () => {
  const masters = {
    'base/1/100': 'm',
    'base/1/100.1': 'm1',
    'base/1/100_fsm': 'm',
    'base/1/200': 'unlogged',
  };
  const standbys = { 'base/1/100': 's', 'base/1/100.1': 's1', 'base/1/100_vm': 'sv', 'base/1/1000': 'other' };
  const init = { 'base/1/200_init': 'old' };
  const linked = await link({ ...masters, ...init }, cluster({ ...standbys, ...init }));
  const found = readdirSync(join(linked, 'base/5')).map((name) => [
    name,
    readFileOrEmpty(join(linked, 'base/5', name)),
  ]);
  assert.deepEqual(Object.fromEntries(found), {
    101: 's',
    '101.1': 's1',
    '101_vm': 'sv',
    1259: 'catalog'.repeat(100_000),
    '201_init': 'new',
    empty: '',
  });
  assert.equal(statSync(join(linked, 'base/5/101')).nlink, 2);
  assert.deepEqual(readdirSync(join(linked, 'pg_replslot')), []);
});

test('any change of a linked file since the shutdown is found', async () => {
  const files = { 'base/1/100': 'before', 'base/1/100_vm': 'map' };
  const write = (name: string, text: string) => (folder: string) => writeFileSync(join(folder, name), text);
  const replace = (old: string) => {
    rmSync(join(old, 'base/1/100'));
    writeFileSync(join(old, 'base/1/300'), 'before');
  };
  const changes = await Promise.all([
    upgrade(files, write('base/1/100', 'behind')),
    upgrade(files, write('base/1/100_vm', 'pam')),
    upgrade(files, write('base/1/100.1', 'grown')),
    upgrade(files, replace),
    upgrade(files, undefined, (fresh) => appendFileSync(join(fresh, 'base/5/101'), 'more')),
    upgrade(files, undefined, write('base/5/101.1', 'grown')),
  ]);
  assert.deepEqual(
    changes.map(({ found }) => (found.kind === 'changed' ? found.path : null)),
    ['101', '101_vm', '101.1', '301', '101', '101.1'].map((name) => `base/5/${name}`),
  );
});

test("a standby's relation may differ from the master's in length only by unused pages", async () => {
  const filesOf = (segments: string): Files =>
    Object.fromEntries(
      segments
        .split(' ')
        .flatMap((kinds, i) => (kinds === 'x' ? [] : [[`base/1/100${i ? `.${i}` : ''}`, pages(kinds)]])),
    );
  const attempt = (masters: string, standbys: string) => link(filesOf(masters), cluster(filesOf(standbys)));
  await attempt('uu u- --', 'uu u');
  await attempt('uu u', 'uu u- -');
  await assert.rejects(attempt('uu u-u', 'uu u'), /base\/1\/100 has fewer pages with data/);
  await assert.rejects(attempt('uu u', 'uu'), /fewer pages/);
  await assert.rejects(attempt('uu', 'uu u'), /more pages/);
  await assert.rejects(attempt('uu uu u', 'uu x u'), /lacks the file base\/1\/100\.1/);
  await assert.rejects(attempt('u', 'x'), /lacks the file base\/1\/100$/);
});

test('a list with a path outside the cluster is refused', async () => {
  const files = { 'base/1/100': 'm' };
  for (const path of ['base/../../x', 'base/..', '/base/x', 'other/x'])
    await assert.rejects(
      link(files, cluster(files), (manifest) => ({ ...manifest, files: [[path, 1]] })),
      /has the path/,
    );
});

test("a linked standby keeps its group access, whatever the worker's umask", async (context) => {
  const old = cluster({ 'base/1/100': 's' });
  chmodSync(join(old, 'global'), 0o750);
  const umask = process.umask(0o077);
  context.after(() => process.umask(umask));
  const linked = await link({ 'base/1/100': 'm' }, old);
  const modes = ['pg_wal', 'base/5', 'base/5/1259'].map((path) => statSync(join(linked, path)).mode & 0o777);
  assert.deepEqual(modes, [0o750, 0o750, 0o640]);
});

test('the work folder stays until the data directory holds the expected cluster', async () => {
  const control = Buffer.alloc(148);
  control.writeBigUInt64LE(7n);
  const data = cluster({ 'pgkeeper-upgrade/old/PG_VERSION': '14' });
  await assert.rejects(discardWorkFolder(data, '7'), /is kept/);
  writeFileSync(join(data, 'global/pg_control'), control);
  await assert.rejects(discardWorkFolder(data, '8'), /is kept/);
  await discardWorkFolder(data, '7');
  assert.ok(!existsSync(workFolderOf(data)));
});

test("a program's warnings are found once each, with their details", () => {
  const mismatch = 'WARNING:  database "d" has a mismatch\nDETAIL:  It was 1.\nHINT:  Rebuild it.\n';
  assert.deepEqual(
    parseWarnings(`vacuumdb: processing "errors"\n${mismatch}${mismatch}initdb: warning: odd\nok`),
    ['WARNING: database "d" has a mismatch DETAIL: It was 1. HINT: Rebuild it.', 'warning: odd'],
  );
});
