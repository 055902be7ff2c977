/** The quick checks of packaging. The tests in test/packages install the packages, and run with --all. */
import assert from 'node:assert/strict';
import { existsSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { programVersion } from '../../../src/terminal/version.js';
import { packageFolder } from '../../support/extension-files.js';
import { attempt, copySources, scratchFolder, succeed } from '../../support/packaging.js';

test('the step that npm runs for an install from git builds a program, and npm packs it', () => {
  const folder = scratchFolder();
  const clone = join(folder, 'clone');
  copySources(clone);
  for (const place of [folder, clone])
    symlinkSync(join(packageFolder, 'node_modules'), join(place, 'node_modules'));
  const built = ['extension/pg_keeper.so', 'extension/src/gate.o', 'extension/pg_keeper--9.9.9.sql'];
  for (const name of built) writeFileSync(join(clone, name), '');
  // For a git dependency npm runs `prepare`, and not `prepack`.
  succeed('npm', ['run', 'prepare'], { cwd: clone });
  succeed('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: clone });
  succeed('tar', ['-xf', `pgkeeper-${programVersion()}.tgz`], { cwd: folder });
  assert.equal(succeed(join(folder, 'package/dist/pgkeeper.js'), ['--version']), programVersion());
  for (const name of ['deploy/pgkeeper.service', 'extension/sql/parts.list', 'migrations', 'dist/pgkeeper.1'])
    assert.ok(existsSync(join(folder, 'package', name)), name);
  assert.ok(existsSync(join(folder, 'package/extension/src/gate.c')));
  for (const name of built) assert.ok(!existsSync(join(folder, 'package', name)), name);
});

test('npm run package rejects an unknown format, and a runtime that is not Node.js', () => {
  const script = join(packageFolder, 'scripts', 'package.mjs');
  const format = attempt(process.execPath, [script, '--format', 'deb,zip']);
  assert.equal(format.status, 2);
  assert.match(format.text, /^--format takes deb, rpm or tar, not "zip"\n/);
  const runtime = attempt(process.execPath, [script, '--format', 'tar', '--node', '/bin/true']);
  assert.equal(runtime.status, 1);
  assert.match(runtime.text, /\/bin\/true is not a Node\.js .* with --node\n$/);
});

test('the build warns of a Node.js that gets no security fixes any more', async () => {
  const runtime = pathToFileURL(join(packageFolder, 'scripts', 'package', 'runtime.mjs')).href;
  const { supportWarning } = await import(runtime);
  assert.equal(supportWarning('20.20.2', new Date('2026-04-30T23:00Z')), null);
  assert.match(
    supportWarning('20.20.2', new Date('2026-05-01')),
    /no security fixes since 2026-04-30.*--node/,
  );
  assert.match(supportWarning('25.1.0', new Date('2026-12-01')), /since 2026-06-01/);
  assert.equal(supportWarning('24.16.0', new Date('2026-12-01')), null);
  assert.equal(supportWarning('40.0.0', new Date('2026-12-01')), null);
});
