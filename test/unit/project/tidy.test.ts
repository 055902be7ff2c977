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
  /** The project files that this file imports. `typeOnly` marks an `import type`. */
  readonly imports: readonly { readonly path: string; readonly typeOnly: boolean }[];
}

function filesUnder(folder: string): readonly SourceFile[] {
  const names = readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' });
  return names
    .filter((name) => name.endsWith('.ts') && !name.includes('node_modules'))
    .map((name) => {
      const path = `${folder}/${name}`;
      const text = readFileSync(join(root, path), 'utf8');
      const imports = [...text.matchAll(/^(?:import|export)\s+(type\s)?[^;]*?from '(\.[^']+)'/gms)].map(
        (found) => ({
          path: normalize(join(dirname(path), found[2] ?? '')).replace(/\.js$/, '.ts'),
          typeOnly: found[1] !== undefined,
        }),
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
  cli: ['cli', 'testbed', 'settings', 'process', 'postgres', 'worker', 'http', '.', 'text', 'core'],
};

/** Inside these folders, a layer imports only from itself and from those before it; '.' stands for the loose files. */
const layers: Readonly<Record<string, readonly string[]>> = {
  core: 'formats model history links lease detection replication switchover own-server election roles .'.split(
    ' ',
  ),
  postgres: 'client registry voting upkeep reports'.split(' '),
  cli: 'terminal connection cluster diagnosis requests standby commands daemon .'.split(' '),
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
      assert.ok(allowed.includes(folderOf(imported.path)), `${path} imports ${imported.path}`);
  }
});

test('the layers of a folder import downwards only', () => {
  for (const { path, imports } of source) {
    const order = layers[folderOf(path)];
    if (order === undefined) continue;
    const layerOf = (file: string) => order.indexOf(folderOf(file.replace('src/', '')));
    assert.ok(layerOf(path) >= 0, `${path}: its folder is not listed in layers`);
    for (const imported of imports.filter((one) => folderOf(one.path) === folderOf(path)))
      assert.ok(layerOf(imported.path) <= layerOf(path), `${path} imports ${imported.path}`);
  }
});

test('no command is a library for another, or for the worker', () => {
  const commandOf = (path: string) => /^src\/cli\/commands\/([\w-]+)/.exec(path)?.[1];
  const crossings = source
    .filter(({ path }) => /^src\/cli\/(commands|daemon)\//.test(path))
    .flatMap(({ path, imports }) =>
      imports
        .filter((one) => ![undefined, commandOf(path)].includes(commandOf(one.path)))
        .map((one) => `${path} imports ${one.path}`),
    );
  // The demo runs `status` as a whole, as its reader would.
  assert.deepEqual(crossings, ['src/cli/commands/demo.ts imports src/cli/commands/status/status.ts']);
});

test('only the demo uses the testbed', () => {
  const users = source.filter(
    ({ path, imports }) =>
      folderOf(path) !== 'testbed' && imports.some((one) => folderOf(one.path) === 'testbed'),
  );
  assert.deepEqual(
    users.map(({ path }) => path),
    ['src/cli/commands/demo.ts'],
  );
});

test('there are no import cycles at run time', () => {
  const edges = new Map(
    source.map(({ path, imports }) => [
      path,
      imports.filter(({ typeOnly }) => !typeOnly).map((found) => found.path),
    ]),
  );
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

test('nothing silences the compiler', () => {
  for (const { path, text } of [...source, ...tests])
    assert.doesNotMatch(text, /\/\/ *@ts-\w|biome-ignore lint\/suspicious/, path);
});
