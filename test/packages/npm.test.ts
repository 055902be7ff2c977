/** Each way to install with npm gives a working demo outside the checkout. These tests need the registry. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { before, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { programVersion } from '../../src/terminal/version.js';
import { packageFolder } from '../support/extension-files.js';
import { assertDemoWorked, attempt, copySources, scratchFolder, succeed } from '../support/packaging.js';
import { installation } from '../support/registry-servers.js';
import { skipLoudly } from '../support/skip.js';

const folder = scratchFolder();
const repository = join(folder, 'repository');
const url = `git+file://${repository}`;
const quiet = ['--no-audit', '--no-fund'];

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
  succeed('npm', ['install', ...quiet, '-g', '--prefix', prefix, join(repository, file)]);
  runDemo(join(prefix, 'bin', 'pgkeeper'));
});

/** The arguments of the npm command that docs/packages.md gives for this way. */
function documented(way: string): readonly string[] {
  const page = readFileSync(join(packageFolder, 'docs', 'packages.md'), 'utf8');
  const command = new RegExp(`^\\| ${way} \\| \`npm ([^\`]+)\``, 'm').exec(page)?.[1];
  assert.ok(command !== undefined, way);
  return [...command.split(' ').map((word) => (word === 'git+URL' ? url : word)), ...quiet];
}

/** The folder of a Node.js that runs npm 12, or null. */
async function newNodeFolder(): Promise<string | null> {
  if (Number.parseInt(process.versions.node, 10) >= 24) return dirname(process.execPath);
  const { condaInstall } = await import(pathToFileURL(join(packageFolder, 'scripts', 'conda.mjs')).href);
  return condaInstall('nodejs=24', join(folder, 'node'));
}

/** Fetches this major version of npm. Returns the environment in which `npm` and `node` are the given ones. */
function environmentWith(major: number, nodeFolder: string): Readonly<Record<string, string>> {
  const place = join(folder, `npm-${major}`);
  const bin = join(place, 'bin');
  mkdirSync(bin, { recursive: true });
  succeed('npm', ['pack', `npm@${major}`], { cwd: place });
  succeed('sh', ['-c', 'tar -xf npm-*.tgz && chmod +x package/bin/npm-cli.js'], { cwd: place });
  symlinkSync(join(place, 'package/bin/npm-cli.js'), join(bin, 'npm'));
  const env = { PATH: [bin, nodeFolder, process.env['PATH']].join(':') };
  assert.match(succeed('npm', ['--version'], { env }), new RegExp(`^${major}\\.`, 'm'));
  return env;
}

for (const major of [9, 10, 11, 12])
  test(`the documented installations from git, with npm ${major}`, async (t) => {
    const nodeFolder = major < 12 ? dirname(process.execPath) : await newNodeFolder();
    if (nodeFolder === null) return skipLoudly(t, 'npm 12 needs a newer Node.js, and conda is not installed');
    const env = environmentWith(major, nodeFolder);
    const [prefix, project] = [join(folder, `global-${major}`), join(folder, `project-${major}`)];
    succeed('npm', [...documented('git'), '--prefix', prefix], { env });
    mkdirSync(project);
    writeFileSync(join(project, 'package.json'), '{}');
    succeed('npm', documented('git, into a project'), { cwd: project, env });
    for (const command of [join(prefix, 'bin/pgkeeper'), join(project, 'node_modules/.bin/pgkeeper')]) {
      assert.equal(succeed(command, ['--version'], { env }), programVersion());
      // Every npm installs the same files, so the demo runs with one of them.
      if (major === 11) runDemo(command);
    }
  });

test('npm install -g from git fails without --install-links, and names the documented command', () => {
  const args = documented('git').filter((word) => word !== '--install-links');
  const { status, text } = attempt('npm', [...args, '--prefix', join(folder, 'linked')]);
  assert.notEqual(status, 0, text);
  assert.match(text, /Run the command again with --install-links/);
  const advised = /npm (install .*)$/m.exec(text.slice(text.indexOf('Run the command again')))?.[1] ?? '';
  assert.deepEqual([...advised.replace('git+URL', url).split(' '), ...quiet], documented('git'));
});
