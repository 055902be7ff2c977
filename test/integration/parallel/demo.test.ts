/** The demo's output, and that it leaves nothing behind, however it ends. */

import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { until } from '../../../src/testbed/until.js';
import { environment, type Running, start } from '../../support/command-line.js';
import { gateFolder } from '../../support/gate-module.js';
import { fetchWith } from '../../support/http-token.js';
import { installation } from '../../support/registry-servers.js';
import { assertSafe } from '../../support/safety.js';

const bin = ['--bin', installation.binDirectory];

/**
 * The shared memory of the servers in `folder`. Other servers may start and stop on this machine meanwhile.
 */
function memoryOf(folder: string): readonly string[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder).flatMap((node) => {
    const [pid = '', , , , , , key = ''] = readFileOrEmpty(
      join(folder, node, 'data', 'postmaster.pid'),
    ).split('\n');
    const segment = key.trim().split(/\s+/)[1];
    const files = [...readFileOrEmpty(`/proc/${pid}/maps`).matchAll(/\/dev\/shm\/\S+/g)].map(
      ([file]) => file,
    );
    return segment === undefined ? files : [`segment ${segment}`, ...files];
  });
}

function exists(memory: string): boolean {
  if (memory.startsWith('/')) return existsSync(memory);
  const rows = readFileOrEmpty('/proc/sysvipc/shm').split('\n');
  return rows.some((row) => `segment ${row.trim().split(/\s+/)[1]}` === memory);
}

/** Collects all shared memory of the demo's servers until the demo ends. */
async function watchMemory(demo: Running): Promise<ReadonlySet<string>> {
  const seen = new Set<string>();
  let runs = true;
  void demo.ended.then(() => {
    runs = false;
  });
  while (runs) {
    const folder = folderPattern.exec(demo.out())?.[1];
    for (const one of folder === undefined ? [] : memoryOf(folder)) seen.add(one);
    await delay(50);
  }
  return seen;
}

function leavesNoMemory(seen: ReadonlySet<string>): void {
  assert.ok(seen.size >= 3, 'each server has some');
  assert.deepEqual([...seen].filter(exists), []);
}

const folderPattern = / in (\/\S*\/pgkeeper-\w+)\n/;

function folderIn(out: string): string {
  const folder = folderPattern.exec(out)?.[1];
  assert.ok(folder !== undefined, out);
  return folder;
}

test('the demo', { concurrency: false }, async (suite) => {
  await suite.test('kills a master, loses nothing, and leaves no folder and no memory', async () => {
    const demo = start(['demo', ...bin]);
    const memory = await watchMemory(demo);
    const out = demo.out();
    assertSafe(!/^of these lost +[1-9]/m.test(out), `the demo lost acknowledged rows:\n${out}`);
    assert.equal(await demo.ended, 0, out);
    assert.match(out, /^acknowledged rows, counted on n[23] +[1-9]\d*$/m);
    assert.match(out, /^of these lost +0$/m);
    assert.match(out, /^NODE +ADDRESS +STATE +SYNC +TL +LAG /m);
    if (gateFolder(installation) !== null) assert.match(out, /^commit gate: open/m);
    assert.ok(!existsSync(folderIn(out)));
    leavesNoMemory(memory);
  });

  await suite.test(
    'with --keep the cluster keeps running, and the printed commands work from any directory',
    async () => {
      const demo = start(['demo', '--keep', ...bin]);
      const line = await until(
        'the demo prints the explain command',
        () => /^ +(.* explain -d .*)$/m.exec(demo.out())?.[1],
        60_000,
      );
      const { stdout } = await promisify(exec)(line, { cwd: '/', env: environment() });
      assert.match(stdout, /would be promoted/);
      const [, dashboard, token = ''] =
        /^ +n2: (http:\/\/127\.0\.0\.1:\d+\/ui)#token=(\w+)$/m.exec(demo.out()) ?? [];
      assert.equal((await fetch(`${dashboard}/data`)).status, 401);
      assert.match(await (await fetchWith(token, `${dashboard}/data`)).text(), /^\{"node":"n2".*"members"/);
      demo.child.kill('SIGINT');
      assert.equal(await demo.ended, 1);
      assert.ok(!existsSync(folderIn(demo.out())));
    },
  );

  await suite.test('runs without a compiler, and cleans up when it is interrupted', async () => {
    const demo = start(['demo', ...bin], { MAKEFLAGS: 'CC=nonexistent' });
    const watch = watchMemory(demo);
    await until('a client writes', () => /a client begins to write/.test(demo.out()));
    // An installed gate needs no build.
    if (/building the commit gate/.test(demo.out()))
      assert.match(demo.out(), /going on without the gate, which/);
    await delay(500);
    demo.child.kill('SIGINT');
    assert.equal(await demo.ended, 1);
    assert.ok(!existsSync(folderIn(demo.out())));
    leavesNoMemory(await watch);
  });
});
