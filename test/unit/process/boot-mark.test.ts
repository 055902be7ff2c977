/** Which servers come back fenced after a reboot, according to the registry and the boot marker file. */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { comesBackFenced } from '../../../src/core/model/plan.js';
import { forgetBoot, lastManagedBoot, rememberBoot } from '../../../src/process/boot-mark.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

test('a node comes back fenced, unless it is in maintenance, has priority 0, was removed or is not yet polled', () => {
  const k = newKeeper(settingsOfN1, 0);
  assert.equal(comesBackFenced(k), false, 'no registry');
  const row = rowOf(3, 'n1');
  k.registry = row;
  assert.equal(comesBackFenced(k), null, 'the server’s priority is not known yet');
  k.own.observation = poll({ inRecovery: false, received: parseLsn('0/5000000'), registry: row });
  assert.equal(comesBackFenced(k), true);
  const planned = (plan: object) =>
    row.nodes.map((node) => (node.name === 'n1' ? { ...node, ...plan } : node));
  for (const plan of [{ maintenance: true }, { priority: 0 }]) {
    k.registry = { ...row, nodes: planned(plan) };
    assert.equal(comesBackFenced(k), false, JSON.stringify(plan));
  }
  k.registry = { ...row, nodes: row.nodes.filter(({ name }) => name !== 'n1') };
  assert.equal(comesBackFenced(k), false, 'removed');
});

test('the boot marker applies only to this machine and this data directory path', {
  skip: process.platform === 'linux' ? false : 'it needs Linux',
}, () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-boot-'));
  try {
    const [data, copy] = [join(folder, 'data'), join(folder, 'copy')];
    const mark = join(data, 'pgkeeper.boot');
    const change = (changes: object) =>
      writeFileSync(mark, JSON.stringify({ ...JSON.parse(readFileSync(mark, 'utf8')), ...changes }));
    assert.equal(lastManagedBoot(folder), 'none', 'there is no marker');
    mkdirSync(data);
    rememberBoot(data);
    assert.equal(lastManagedBoot(data), 'this');
    change({ boot: 'another' });
    assert.equal(lastManagedBoot(data), 'earlier');
    cpSync(data, copy, { recursive: true });
    assert.equal(lastManagedBoot(copy), 'none', 'a copy elsewhere is another server');
    change({ machine: 'another' });
    assert.equal(lastManagedBoot(data), 'none', 'the marker is from another machine');
    writeFileSync(mark, 'half a ma');
    assert.equal(lastManagedBoot(data), 'none', 'unreadable');
    rememberBoot(data);
    forgetBoot(data);
    forgetBoot(data);
    assert.equal(lastManagedBoot(data), 'none', 'forgotten');
  } finally {
    rmSync(folder, { recursive: true });
  }
});
