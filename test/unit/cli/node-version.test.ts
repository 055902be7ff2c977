/** On a Node.js that is too old the program says so at once. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { program } from '../../support/command-line.js';

/** This Node.js under the number of another version. */
function runAs(version: string) {
  const disguise = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '${version}' } });`;
  const loader = `data:text/javascript,${encodeURIComponent(disguise)}`;
  return spawnSync(process.execPath, ['--import', loader, program, '--version'], { encoding: 'utf8' });
}

test('a Node.js that is too old is refused before anything else, with what to do', () => {
  for (const version of ['18.20.8', '20.18.3']) {
    const { status, stdout, stderr } = runAs(version);
    assert.equal(status, 2, stderr);
    assert.equal(stdout, '');
    assert.match(stderr, new RegExp(`20\\.19 or newer is needed, and this is ${version}.*\\n.*nodejs\\.org`));
  }
});

test('the oldest one that will do is taken', () => {
  const { status, stdout, stderr } = runAs('20.19.0');
  assert.equal(status, 0, stderr);
  assert.match(stdout, /^\d+\.\d+\.\d+\n$/);
});
