/**
 * Settings must be writable on a full disk, because a full disk may have crashed the master that must be
 * fenced.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { changeConfiguration } from '../../../src/process/configuration-change.js';
import { replaceFile } from '../../../src/process/files/durable.js';

test('a file is overwritten in place if there is no space for a temporary copy', (t) => {
  const disk = mkdtempSync(join(tmpdir(), 'pgkeeper-full-'));
  t.after(() => {
    spawnSync('umount', [disk]);
    rmSync(disk, { recursive: true, force: true });
  });
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=8k', 'none', disk]).status !== 0)
    return t.skip('only root can make a small disk');
  const file = join(disk, 'postgresql.auto.conf');
  writeFileSync(file, "primary_conninfo = 'host=n2'\nport = '5433'\n");
  writeFileSync(join(disk, 'ballast'), Buffer.alloc(4096));
  changeConfiguration(file, { primary_conninfo: '', 'pg_keeper.fenced': 'on' });
  const changed = "port = '5433'\nprimary_conninfo = ''\npg_keeper.fenced = 'on'\n";
  assert.equal(readFileSync(file, 'utf8'), changed);
  assert.throws(() => replaceFile(file, 'x'.repeat(5000)), /ENOSPC/);
  assert.equal(readFileSync(file, 'utf8'), changed, 'content that does not fit leaves the file unchanged');
  assert.deepEqual(readdirSync(disk).sort(), ['ballast', 'postgresql.auto.conf']);
});
