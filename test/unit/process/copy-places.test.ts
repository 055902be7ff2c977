/**
 * How a copy handles the surroundings of a data directory: leftovers, symlinks, shared folders and free
 * space.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import {
  keepAside,
  replaceLinks,
  restoreConfiguration,
  saveConfiguration,
} from '../../../src/process/copy/kept-files.js';
import { freeSpaceProblem } from '../../../src/process/copy/needed-space.js';
import {
  isMountPoint,
  refuseMountsInside,
  refuseShared,
  removeOwnParts,
} from '../../../src/process/copy/outside-paths.js';
import { canReplace } from '../../../src/process/copy/replacement.js';
import {
  copyFolderOf,
  finishSwap,
  markUnfinished,
  oldFolderOf,
  readUnfinished,
} from '../../../src/process/copy/unfinished-data.js';
import { readDataDirectory } from '../../../src/process/data-directory.js';
import { loadSettings } from '../../../src/settings/load.js';

let folder: string;
let data: string;

function write(path: string, text = 'x'): string {
  const full = join(folder, path);
  mkdirSync(join(full, '..'), { recursive: true });
  writeFileSync(full, text);
  return full;
}

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pgkeeper-places-'));
  data = join(folder, 'data');
  write('data/PG_VERSION', '15\n');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

test('copies and markers go beside the data directory, even if its path is relative or ends in a slash', () => {
  for (const given of [`${data}/`, relative(process.cwd(), data)]) {
    assert.equal(copyFolderOf(given), `${data}.pgkeeper-copy`);
    assert.equal(oldFolderOf(given), `${data}.pgkeeper-old`);
    const found = readDataDirectory(given);
    assert.equal(found.path, data);
    markUnfinished(given, { what: 'copy', source: 'n1:1', since: 'now' });
    assert.equal(readUnfinished(data)?.source, 'n1:1');
    assert.deepEqual(readdirSync(data), ['PG_VERSION']);
  }
  write('data.pgkeeper-copy/standby.signal');
  write('data.pgkeeper-old/PG_VERSION');
  rmSync(data, { recursive: true });
  assert.equal(finishSwap(`${data}/`), true);
  assert.ok(existsSync(join(data, 'standby.signal')));
});

test('symlinks in the data directory are preserved, and their targets are untouched', () => {
  const conf = write('etc/postgresql.conf', 'port = 5433\n');
  const logs = join(folder, 'logs');
  mkdirSync(logs);
  symlinkSync(conf, join(data, 'postgresql.conf'));
  symlinkSync('../logs', join(data, 'log'));
  write('data/pg_hba.conf', 'own');
  const kept = saveConfiguration(data);

  // Replace symlinks with what pg_rewind finds in its source. It refuses symlinks, or would write through
  // them.
  replaceLinks(data, kept);
  assert.ok(lstatSync(join(data, 'postgresql.conf')).isFile());
  assert.equal(readFileSync(join(data, 'postgresql.conf'), 'utf8'), 'port = 5433\n');
  assert.equal(existsSync(join(data, 'log')), false);

  for (const name of ['postgresql.conf', 'pg_hba.conf', 'log/of-the-source']) write(`data/${name}`, 'theirs');
  restoreConfiguration(data, kept);
  assert.equal(readlinkSync(join(data, 'postgresql.conf')), conf);
  assert.equal(readlinkSync(join(data, 'log')), '../logs');
  assert.equal(readFileSync(join(data, 'pg_hba.conf'), 'utf8'), 'own');
  assert.equal(readFileSync(conf, 'utf8'), 'port = 5433\n');
  assert.deepEqual(readdirSync(logs), []);
});

test('a data directory cannot be replaced by renaming if it or its pg_wal is a symlink', () => {
  assert.equal(canReplace(data), true);
  symlinkSync(data, join(folder, 'link'));
  assert.equal(canReplace(join(folder, 'link')), false);
  mkdirSync(join(folder, 'wal'));
  symlinkSync('../wal', join(data, 'pg_wal'));
  assert.equal(canReplace(data), false);
});

/** A tablespace with data of this server (15), and WAL in a folder of its own. */
function placesOutside(): { readonly space: string; readonly wal: string } {
  const [space, wal] = [join(folder, 'space'), join(folder, 'wal')];
  write('space/PG_15_202209061/1/2');
  write('wal/000000010000000000000001');
  write('wal/archive_status/000000010000000000000001.done');
  mkdirSync(join(data, 'pg_tblspc'));
  symlinkSync(space, join(data, 'pg_tblspc', '16384'));
  symlinkSync(wal, join(data, 'pg_wal'));
  return { space, wal };
}

test('in external folders, only this server’s files are removed', async () => {
  const { space, wal } = placesOutside();
  write('space/PG_14_202107181/1/2');
  write('wal/notes');
  await removeOwnParts(data);
  assert.deepEqual(readdirSync(space), ['PG_14_202107181']);
  assert.ok(existsSync(join(space, 'PG_14_202107181', '1', '2')));
  assert.deepEqual(readdirSync(wal), ['notes']);
});

test('a shared folder is refused before anything is removed, unless the copy is mapped elsewhere', () => {
  const { space, wal } = placesOutside();
  const source = new Map([
    ['1663', ''],
    ['16384', space],
  ]);
  mkdirSync(join(space, 'lost+found'));
  refuseShared(data, source, []);
  write('space/PG_14_202107181/1/2');
  assert.throws(() => refuseShared(data, source, []), /space holds PG_14_202107181 too/);
  refuseShared(data, source, [`${space}=${join(folder, 'new=place').replace('=', '\\=')}`]);
  write('new=place/x');
  assert.throws(
    () => refuseShared(data, source, [`${space}=${join(folder, 'new=place').replace('=', '\\=')}`]),
    /new=place holds x too/,
  );
  write('wal/notes');
  assert.throws(() => refuseShared(data, new Map(), []), /wal holds notes too/);
  assert.ok(existsSync(join(space, 'PG_15_202209061', '1', '2')));
  assert.ok(existsSync(join(wal, '000000010000000000000001')));
});

test('lack of space for a second copy is reported with both sizes', () => {
  assert.equal(freeSpaceProblem(data, 1), null);
  assert.equal(freeSpaceProblem(data, null), null);
  const lack = freeSpaceProblem(`${data}/`, 2 ** 60);
  assert.match(lack ?? '', /^the source has 1048576\.0 TB, and only [\d.]+ \w?B are free at /);
  assert.ok(lack?.endsWith(folder));
});

test('after a killed rewind, the worker uses its own configuration, not the copied one', async () => {
  write('data/postgresql.conf', "port = 1\npg_keeper.node_name = 'n1'\n");
  keepAside(data, saveConfiguration(data));
  write('data/postgresql.conf', "port = 1\npg_keeper.node_name = 'n2'\n");
  const loaded = await loadSettings({
    configFile: null,
    env: { PGKEEPER_DATA_DIRECTORY: data },
    flags: [],
    timeoutMs: 1000,
    finishesCopies: true,
  });
  assert.equal(loaded.values.get('node_name')?.text, 'n1');
  assert.deepEqual(readdirSync(folder), ['data']);
});

test('mount points are told apart from plain folders', () => {
  assert.equal(isMountPoint('/proc'), true);
  assert.equal(isMountPoint(data), false);
});

test('nothing may be mounted inside the data that a copy replaces', (t) => {
  const inside = join(data, 'pg_stat_tmp');
  mkdirSync(inside);
  refuseMountsInside(data);
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=8k', 'none', inside]).status !== 0)
    return t.skip('only root can mount');
  try {
    assert.throws(() => refuseMountsInside(data), /pg_stat_tmp is mounted inside the data directory/);
  } finally {
    spawnSync('umount', [inside]);
  }
});
