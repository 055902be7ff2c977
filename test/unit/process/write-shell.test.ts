/** The shell that starts the worker's test writes. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { Disk } from '../../../src/process/disk/disk.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { skipLoudly } from '../../support/skip.js';

const top = mkdtempSync(join(tmpdir(), 'pgkeeper-shell-'));
after(() => rmSync(top, { recursive: true, force: true }));

function dataDirectory(name: string): string {
  const data = join(top, name);
  mkdirSync(data);
  writeFileSync(join(data, 'PG_VERSION'), '15\n');
  return data;
}

test('test writes reach a data directory of any name, also after it was replaced', async () => {
  const name = `it's "$(data)" *`;
  const disk = new Disk(join(top, name), true);
  for (let round = 0; round < 2; round++) {
    const data = dataDirectory(name);
    assert.equal(await disk.write('data').done, null);
    assert.equal(statSync(join(data, 'pgkeeper.probe')).size, 512);
    assert.match(String(await disk.write('wal').done), /^dd: exit code 1: .*archive_status/);
    rmSync(data, { recursive: true });
  }
});

test('one shell does all test writes, and a killed one is replaced', async (context) => {
  if (process.platform !== 'linux') return skipLoudly(context, 'finding the shell needs /proc');
  const data = dataDirectory('killed');
  const shells = () =>
    readdirSync('/proc').filter((pid) =>
      readFileOrEmpty(`/proc/${pid}/cmdline`).endsWith(`probe\0${data}\0`),
    );
  const disk = new Disk(data, true);
  await disk.write('data').done;
  const first = shells();
  assert.equal(first.length, 1);
  await disk.write('data').done;
  assert.deepEqual(shells(), first);
  process.kill(Number(first[0]), 'SIGKILL');
  for (let round = 0; round < 2; round++) assert.equal(await disk.write('data').done, null);
  assert.equal(shells().length, 1);
  assert.notDeepEqual(shells(), first);
});
