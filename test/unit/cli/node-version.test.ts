/** The program refuses an unsupported Node.js version at startup. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { program } from '../../support/command-line.js';

/** Runs the program with a faked Node.js version number. */
function runAs(version: string) {
  const disguise = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '${version}' } });`;
  const loader = `data:text/javascript,${encodeURIComponent(disguise)}`;
  return spawnSync(process.execPath, ['--import', loader, program, '--version'], { encoding: 'utf8' });
}

test('an old Node.js is refused first, with upgrade advice', () => {
  for (const version of ['18.20.8', '20.18.3']) {
    const { status, stdout, stderr } = runAs(version);
    assert.equal(status, 2, stderr);
    assert.equal(stdout, '');
    assert.match(stderr, new RegExp(`20\\.19 or newer is needed, and this is ${version}.*\\n.*nodejs\\.org`));
  }
});

test('the oldest supported Node.js is accepted', () => {
  const { status, stdout, stderr } = runAs('20.19.0');
  assert.equal(status, 0, stderr);
  assert.match(stdout, /^\d+\.\d+\.\d+\n$/);
});
