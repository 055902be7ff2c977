/** Each way to install with npm gives a working demo outside the checkout. These tests need the registry. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { assertDemoWorked, attempt, copySources, scratchFolder, succeed } from '../support/packaging.js';
import { installation } from '../support/registry-servers.js';

const folder = scratchFolder();
const repository = join(folder, 'repository');
const url = `git+file://${repository}`;
const install = ['install', '--no-audit', '--no-fund'];

function runDemo(command: string): void {
  assertDemoWorked(attempt(command, ['demo', '--bin', installation.binDirectory]));
}

before(() => {
  copySources(repository);
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.org'];
  for (const args of [['init'], ['add', '.'], ['commit', '--no-gpg-sign', '-m', 'Sources']])
    succeed('git', [...identity, ...args], { cwd: repository });
});

test('the file that npm pack makes in a fresh clone', () => {
  const prefix = join(folder, 'packed');
  succeed('npm', ['pack'], { cwd: repository });
  const [file = ''] = readdirSync(repository).filter((name) => name.endsWith('.tgz'));
  succeed('npm', [...install, '-g', '--prefix', prefix, join(repository, file)]);
  runDemo(join(prefix, 'bin', 'pgkeeper'));
});

test('npm install from git, in a project', () => {
  const project = join(folder, 'project');
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{}');
  succeed('npm', [...install, url], { cwd: project });
  runDemo(join(project, 'node_modules', '.bin', 'pgkeeper'));
});

test('npm install -g --install-links from git', () => {
  const prefix = join(folder, 'global');
  succeed('npm', [...install, '-g', '--install-links', '--prefix', prefix, url]);
  runDemo(join(prefix, 'bin', 'pgkeeper'));
});

test('npm install -g from git fails without --install-links, and names the flag', () => {
  const { status, text } = attempt('npm', [...install, '-g', '--prefix', join(folder, 'linked'), url]);
  assert.notEqual(status, 0, text);
  assert.match(text, /Run the command again with --install-links/);
});
