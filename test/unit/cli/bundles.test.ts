/** The built program and its stored bytecode. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { runtimeBuild } from '../../../src/cli/runtime-build.js';
import { RemovableProgram } from '../../support/removable-program.js';

const copy = new RemovableProgram();
const bundle = join(dirname(copy.path), 'main.js');
after(() => copy.end());

const help = () => spawnSync(process.execPath, [copy.path, '--help'], { encoding: 'utf8' });

function edit(from: string, to: string): void {
  const text = readFileSync(bundle, 'utf8');
  assert.ok(text.includes(from), from);
  writeFileSync(bundle, text.replace(from, to));
}

test('a bundle that was edited does not run its old bytecode, even at the same length', () => {
  assert.equal(help().status, 0);
  edit('{done:0,', '{done:7,');
  assert.equal(help().status, 7);
});

test("the bytecode's name tells the builds of a distribution's libnode apart", () => {
  const release = `${process.version}-${process.arch}`;
  const mapOf = (path: string) => `7f00-7f10 r-xp 00000000 fe:00 1234     ${path}\n`;
  assert.equal(runtimeBuild(mapOf('/usr/lib/x86_64-linux-gnu/libc.so.6')), release);
  assert.equal(runtimeBuild(mapOf('/usr/lib/pgkeeper/lib/libnode.so.137')), release);
  for (const folder of ['/usr/lib', '/usr/lib64', '/usr/lib/aarch64-linux-gnu'])
    assert.equal(runtimeBuild(mapOf(`${folder}/libnode.so.115 (deleted)`)), `${release}-replaced`);
});

test('every user can read the stored bytecode', () => {
  const dist = dirname(copy.path);
  const files = readdirSync(dist).filter((name) => name.endsWith(`-${runtimeBuild()}.cache`));
  assert.deepEqual(
    files.map((name) => statSync(join(dist, name)).mode & 0o777),
    [0o644, 0o644],
  );
});

test('a command that never ends does not exit with 0', () => {
  copy.bring();
  edit('program2.parseAsync()', 'new Promise(() => undefined)');
  assert.equal(help().status, 1);
});
