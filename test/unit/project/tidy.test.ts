/** Enforces the architecture: file names, allowed imports, and calls that the core must not make. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../../../', import.meta.url));

interface SourceFile {
  readonly path: string;
  readonly text: string;
  /** The project files that this file imports, also through `import type` and `import()`. */
  readonly imports: readonly string[];
}

const importPattern = /(?:^(?:import|export)\s[^;]*?from |^import |\bimport\(\s*)'(\.[^']+)'/gms;

function filesUnder(folder: string): readonly SourceFile[] {
  const names = readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' });
  return names
    .filter((name) => name.endsWith('.ts') && !name.includes('node_modules'))
    .map((name) => {
      const path = `${folder}/${name}`;
      const text = readFileSync(join(root, path), 'utf8');
      const imports = [...text.matchAll(importPattern)].map(([, target = '']) =>
        normalize(join(dirname(path), target)).replace(/\.js$/, '.ts'),
      );
      return { path, text, imports };
    });
}

const source = filesUnder('src');
const tests = filesUnder('test');

test('files are named in kebab-case and begin with a head comment', () => {
  for (const { path, text } of [...source, ...tests]) {
    assert.match(path.split('/').at(-1) ?? '', /^[a-z0-9]+(-[a-z0-9]+)*(\.test)?\.ts$/, path);
    assert.match(text, /^(#!.*\n)?\/\*\*/, `${path} has no head comment`);
  }
});

const belowTerminal = ['settings', 'process', 'postgres', 'http', '.', 'text', 'core'];
/** Each of these may import from those before it. */
const upperFolders =
  'terminal cluster jobs upgrade host proxy backup setup restore diagnosis check daemon run cli'.split(' ');

/** Folder of src -> folders it may import from; '.' stands for the files right in src. */
const mayImport: Readonly<Record<string, readonly string[]>> = {
  core: ['core'],
  text: ['text', 'core'],
  '.': ['.', 'text', 'core'],
  http: ['http', '.', 'text', 'core'],
  worker: ['worker', '.', 'text', 'core'],
  postgres: ['postgres', '.', 'text', 'core'],
  process: ['process', 'postgres', '.', 'text', 'core'],
  settings: ['settings', 'process', 'postgres', '.', 'text', 'core'],
  testbed: ['testbed', 'process', 'postgres', '.', 'text', 'core'],
  ...Object.fromEntries(
    upperFolders.map((folder, i) => [
      folder,
      [...belowTerminal, 'worker', 'testbed', ...upperFolders.slice(0, i + 1)],
    ]),
  ),
};

/** Inside these folders, a layer imports only from itself and from those before it; '.' stands for the loose files. */
const layers: Readonly<Record<string, readonly string[]>> = {
  core: 'formats model history links lease detection replication switchover own-server election roles .'.split(
    ' ',
  ),
  postgres: 'client registry voting upkeep reports'.split(' '),
  cluster: 'connection polls diagnosis requests .'.split(' '),
  upgrade: 'host worker command'.split(' '),
  host: 'standby machine units node'.split(' '),
  proxy: 'files config uri findings checks jobs connect .'.split(' '),
  backup: 'sql setup commands findings checks jobs .'.split(' '),
  setup: 'host-setup init join patroni set-address install-units uninstall'.split(' '),
  restore: 'recovery copy checks jobs .'.split(' '),
  daemon: 'hooks http jobs .'.split(' '),
  cli: 'commands .'.split(' '),
};

function folderOf(path: string): string {
  const [, folder = '', rest] = path.split('/');
  return rest === undefined ? '.' : folder;
}

test('imports go in one direction only', () => {
  for (const { path, imports } of source) {
    const allowed = mayImport[folderOf(path)];
    assert.ok(allowed !== undefined, `${path}: its folder is not listed in mayImport`);
    for (const imported of imports)
      assert.ok(allowed.includes(folderOf(imported)), `${path} imports ${imported}`);
  }
});

test('the layers of a folder import downwards only', () => {
  for (const { path, imports } of source) {
    const order = layers[folderOf(path)];
    if (order === undefined) continue;
    const layerOf = (file: string) => order.indexOf(folderOf(file.replace('src/', '')));
    assert.ok(layerOf(path) >= 0, `${path}: its folder is not listed in layers`);
    for (const imported of imports.filter((one) => folderOf(one) === folderOf(path)))
      assert.ok(layerOf(imported) <= layerOf(path), `${path} imports ${imported}`);
  }
});

test('no command is a library for another', () => {
  const commandOf = (path: string) => /^src\/cli\/commands\/([\w-]+)/.exec(path)?.[1];
  const crossings = source
    .filter(({ path }) => commandOf(path) !== undefined)
    .flatMap(({ path, imports }) =>
      imports
        .filter((one) => ![undefined, commandOf(path)].includes(commandOf(one)))
        .map((one) => `${path} imports ${one}`),
    );
  // The demo runs `status` as a whole, as its reader would.
  assert.deepEqual(crossings, ['src/cli/commands/demo.ts imports src/cli/commands/status/status.ts']);
});

test('only the demo uses the testbed', () => {
  const users = source.filter(
    ({ path, imports }) => folderOf(path) !== 'testbed' && imports.some((one) => folderOf(one) === 'testbed'),
  );
  assert.deepEqual(
    users.map(({ path }) => path),
    ['src/cli/commands/demo.ts'],
  );
});

test('there are no import cycles, also through types and import()', () => {
  const edges = new Map(source.map(({ path, imports }) => [path, imports]));
  const done = new Set<string>();
  const walk = (path: string, trail: readonly string[]): void => {
    assert.ok(!trail.includes(path), `cycle: ${[...trail.slice(trail.indexOf(path)), path].join(' -> ')}`);
    if (done.has(path)) return;
    for (const next of edges.get(path) ?? []) walk(next, [...trail, path]);
    done.add(path);
  };
  for (const path of edges.keys()) walk(path, []);
});

test('the core has no clock, no timer, no randomness, no I/O', () => {
  const banned =
    /\b(Date\.now|new Date|performance\.|setTimeout|setInterval|setImmediate|Math\.random|process\.|console\.|await |\basync [(f]|Promise\b|from 'node:|from 'pg')/;
  for (const { path, text } of source.filter((file) => folderOf(file.path) === 'core')) {
    const code = text.replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, '');
    assert.doesNotMatch(code, banned, path);
  }
});

test('the core keeps its state in the model, and caches only what follows from a cluster state', () => {
  for (const { path, text } of source.filter((file) => folderOf(file.path) === 'core')) {
    assert.doesNotMatch(text, /^(export )?let /m, path);
    // A cluster state is immutable, so a cache with that key cannot remember an event.
    assert.doesNotMatch(text, /new Weak(Map|Set)\b(?!<\s*Registry\b)/, path);
  }
});

test('one file reads the users of the host, and one changes the user of the process', () => {
  const filesWith = (pattern: RegExp) =>
    source.filter(({ text }) => pattern.test(text)).map(({ path }) => path);
  assert.deepEqual(filesWith(/['`]\/etc\/passwd/), ['src/process/accounts.ts']);
  assert.deepEqual(filesWith(/process\.set(e?[ug]id|groups)\b|changeCredentials\('/), [
    'src/process/change-user.ts',
  ]);
});

test('only postgres-versions.ts compares a version of PostgreSQL with a number', () => {
  const [version, number] = [
    String.raw`(major|version)[\w')]*(::\w+)?( / 10_?000\)?)?`,
    String.raw`[1-9]\d(_?\d{4}|\d_\d{3})?`,
  ];
  const comparison = new RegExp(
    `${version} *([<>]=?|[!=]?==?|<>) *'?${number}\\b|\\b${number} *([<>]=?|[!=]==?) *[\\w.]*${version}`,
    'i',
  );
  // The program's entry compares the version of Node.js.
  const exempt = ['src/core/formats/postgres-versions.ts', 'src/cli/pgkeeper.ts'];
  for (const sample of ['major >= 17', '150_000 > facts.versionNum', "('server_version_num')::int < 160000"])
    assert.match(sample, comparison);
  for (const { path, text } of source.filter((file) => !exempt.includes(file.path)))
    assert.equal(comparison.exec(text)?.[0], undefined, path);
});

test('nothing silences the compiler', () => {
  for (const { path, text } of [...source, ...tests])
    assert.doesNotMatch(text, /\/\/ *@ts-\w|biome-ignore lint\/suspicious/, path);
});

/** What node:fs has for reading. Every other name counts as a write. */
const reads =
  /^(constants|createReadStream|watch|(access|close|exists|[fl]?stat|statfs|opendir|read|readdir|readFile|readlink|realpath)(Sync)?)$/;

/** The writes of node:fs that a file imports, without the ending Sync. `open` counts unless it only reads. */
function writesOf(text: string): string {
  const imports = [...text.matchAll(/^import (?!type )([^;]*?) from '(?:node:)?fs(?:\/promises)?'/gm)];
  const opensToWrite = /\bopen(Sync)?\((?:[^(),]|\([^()]*\))*,(?! 'r'\))/.test(text);
  const names = imports
    .flatMap(([, list = '']) => list.replace(/[{}]/g, '').split(','))
    .map((name) => name.trim().split(' as ')[0] ?? '')
    .filter((name) => name !== '' && !name.startsWith('type ') && !reads.test(name))
    .map((name) => name.replace(/Sync$/, ''))
    .filter((name) => name !== 'open' || opensToWrite);
  return [...new Set(names)].sort().join(' ');
}

/** The files that write without src/process/files, and with what. */
const otherWrites: Readonly<Record<string, string>> = {
  // It writes in place, and syncs.
  'src/process/fork-segment.ts': 'open',
  // These write nothing that is needed after a boot.
  'src/restore/copy/command.ts': 'writeFile',
  'src/setup/install-units/install-units.ts': 'mkdir rm writeFile',
  'src/host/machine/server-settings.ts': 'mkdtemp rm writeFile',
  'src/proxy/config/files.ts': 'mkdtemp',
  'src/process/certificates.ts': 'mkdtemp rm writeFile',
  'src/proxy/config/install/validate.ts': 'mkdtemp',
  'src/run/own-certificate.ts': 'chmod',
  'src/run/followed-log.ts': 'open',
  'src/run/volume-lock.ts': 'open',
  'src/backup/jobs/backup-process.ts': 'open',
  'src/run/pool/closed-mark.ts': 'rm writeFile',
  'src/run/pool/run-pool.ts': 'mkdtemp rm writeFile',
  'src/terminal/password-prompt.ts': 'open',
  'src/postgres/client/server-stream.ts': 'appendFile',
  'src/process/archive/archive-pending.ts': 'rm symlink',
  'src/process/private-server.ts': 'mkdtemp',
  'src/process/secrets.ts': 'chown mkdtemp rm writeFile',
  'src/process/start-traces.ts': 'rm',
  'src/process/systemd/server-unit.ts': 'rm writeFile',
  'src/settings/cluster/scratch-directory.ts': 'chown copyFile mkdir mkdtemp rm writeFile',
  // The worker writes it again after a power cut, and may not replace it.
  'src/proxy/jobs/userlist-repair.ts': 'writeFile',
  // A kill or a stop must not wait for the disk. The fence flushes standby.signal afterwards.
  'src/process/configuration-change.ts': 'fchown open',
  // These fill a copy, which is flushed as a whole before it counts.
  'src/process/copy/backup-functions.ts': 'chown ftruncate open write',
  'src/process/copy/fill-copy.ts': 'symlink',
  'src/process/copy/outside-paths.ts': 'rmdir',
  'src/process/copy/restored-backup.ts': 'chmod symlink',
  'src/upgrade/host/links.ts': 'chmod fchmod fchown link mkdir open symlink writeFile',
  // These change a file in place, copy a large one, or make a link. They flush by themselves.
  'src/setup/uninstall/saved-registry.ts': 'open rm',
  'src/process/archive/pending-wal.ts': 'copyFile rm rmdir writeFile',
  'src/process/clean-stop.ts': 'rm',
  'src/process/copy/kept-files.ts': 'lchown symlink',
  'src/process/copy/lost-wal.ts': 'copyFile',
  'src/process/copy/own-files.ts': 'chmod copyFile lchown link mkdir symlink utimes',
  'src/process/copy/side-folder.ts': 'lchown mkdir',
  'src/process/copy/unfinished-data.ts': 'truncate',
  'src/process/copy/unlock-files.ts': 'chmod copyFile lchown rmdir',
  'src/upgrade/host/debian-move.ts': 'symlink',
  'src/upgrade/host/folders.ts': 'chmod copyFile rename rm symlink',
  'src/settings/cluster/set-file.ts': 'open',
  // These change only an owner or a mode. A flush of that folder follows.
  'src/run/boot.ts': 'chmod',
  'src/host/machine/owner.ts': 'fchmod fchown lchown open',
};

test('whatever must survive a power cut is written through src/process/files', () => {
  const found = source
    .filter(({ path }) => !/^src\/(process\/files|testbed)\//.test(path))
    .flatMap(({ path, text }) =>
      writesOf(text)
        .split(' ')
        .filter((name) => name !== '' && !otherWrites[path]?.split(' ').includes(name))
        .map((name) => `${path} uses ${name}`),
    );
  assert.deepEqual(found, []);
  for (const path of Object.keys(otherWrites))
    assert.notEqual(
      writesOf(source.find((one) => one.path === path)?.text ?? ''),
      '',
      `${path} writes nothing`,
    );
});
