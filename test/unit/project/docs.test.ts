/** Checks the docs against the code: reason codes, settings, test titles, links and shipped files. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { glossaryPage } from '../../../src/cli/commands/reference/glossary-page.js';
import { reasonPage } from '../../../src/cli/commands/reference/reason-page.js';
import { isWarning, type ReasonCode, reasons } from '../../../src/core/model/reasons.js';
import { definitions } from '../../../src/settings/settings.js';
import { manualBlock, manualBlocks } from '../../support/manual.js';

const root = fileURLToPath(new URL('../../../../', import.meta.url));
const pages = readdirSync(join(root, 'docs'))
  .filter((name) => name.endsWith('.md'))
  .map((name) => `docs/${name}`);
const internals = readdirSync(join(root, 'docs', 'internals')).map((name) => `docs/internals/${name}`);
const documents = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'src/core/SPEC.md',
  ...pages,
  ...internals,
];

function text(path: string): string {
  return readFileSync(join(root, path), 'utf8');
}

/** The text between two marker comments of a document. */
function part(path: string, mark: string): string {
  const found = new RegExp(`<!-- ${mark} -->([\\s\\S]*)<!-- /${mark} -->`).exec(text(path))?.[1];
  assert.ok(found !== undefined, `${path} has no part "${mark}"`);
  return found;
}

/** Splits a Markdown table into rows of cells. An escaped bar belongs to its cell. */
function rowsOf(table: string): readonly (readonly string[])[] {
  return table
    .split('\n')
    .filter((line) => line.startsWith('|') && !line.startsWith('|---'))
    .slice(1)
    .map((line) =>
      line
        .split(/(?<!\\)\|/)
        .slice(1, -1)
        .map((cell) => cell.trim().replaceAll('\\|', '|')),
    );
}

test('reason-codes.md explains every reason code, and lists the warnings apart', () => {
  const sections = text('docs/reason-codes.md').split('\n## ');
  const listed = (heading: string): readonly string[] =>
    rowsOf(sections.find((one) => one.startsWith(heading)) ?? '').map(([code = '']) =>
      code.replaceAll('`', ''),
    );
  const known = (Object.keys(reasons) as ReasonCode[]).sort();
  assert.deepEqual(listed('Warnings in the log'), known.filter(isWarning));
  assert.deepEqual(
    listed('Informational messages'),
    known.filter((code) => !isWarning(code)),
  );
});

test('reason-codes.md is up to date', () => {
  assert.equal(text('docs/reason-codes.md'), reasonPage(), 'run node scripts/reason-page.mjs');
});

test('glossary.md is up to date', () => {
  assert.equal(text('docs/glossary.md'), glossaryPage(), 'run node scripts/reason-page.mjs');
});

test('settings.md lists every setting with its default', () => {
  const settings =
    /\n\| setting \| default \| meaning \|\n[\s\S]*?\n\n/.exec(text('docs/settings.md'))?.[0] ?? '';
  const rows = rowsOf(settings);
  const listed = rows.flatMap(([names = '']) => names.split(', '));
  assert.deepEqual(
    [...listed].sort(),
    definitions.map(({ name }) => name).sort(),
    'every setting once, and nothing else',
  );
  for (const { name, fallback } of definitions.filter((definition) => definition.fallback)) {
    const shown = rows.find(([names = '']) => names.split(', ').includes(name))?.[1];
    assert.equal(shown, fallback, name);
  }
});

test('testing.md has a row of tests for every invariant, and every test it names exists', () => {
  const spec = text('docs/internals/invariants.md');
  const invariants = [...spec.matchAll(/^- \*\*(I\d+)\*\*/gm)].map(([, name]) => name);
  const table = part('docs/internals/testing.md', 'tests');
  assert.deepEqual(
    rowsOf(table)
      .flatMap(([name = '']) => (/^I\d+$/.test(name) ? [name] : []))
      .sort(),
    invariants.sort(),
  );
  const folder = join(root, 'test');
  const tests = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts') && !name.includes('node_modules'))
    .map((name) => readFileSync(join(folder, name), 'utf8'))
    .join('\n');
  for (const [, name = ''] of table.matchAll(/"([^"]+)"/g))
    assert.ok(tests.includes(name), `no test is named "${name}"`);
});

test('SPEC.md leads to every page of internals, and names only files that exist', () => {
  const spec = text('src/core/SPEC.md');
  for (const page of internals) assert.ok(spec.includes(`](../../${page})`), page);
  for (const [, path = ''] of spec.matchAll(/`([a-z/-]+(?:\.ts|\/))`/g))
    assert.ok(existsSync(join(root, 'src/core', path)), path);
});

test('the contents list every page once, under its title', () => {
  const listed = [...text('docs/README.md').matchAll(/^- \[(.+)\]\((.+)\)$/gm)].map(
    ([, title, link = '']) => [join('docs', link), title],
  );
  const expected = [...pages.filter((page) => page !== 'docs/README.md'), 'CHANGELOG.md', 'SECURITY.md'];
  assert.deepEqual(listed.sort(), expected.map((page) => [page, /^# (.*)/m.exec(text(page))?.[1]]).sort());
});

test('the README leads to the guide first', () => {
  assert.equal(/\]\((.*?)\)/.exec(text('README.md'))?.[1], 'docs/guide.md');
});

test("CONTRIBUTING.md's table of features names only files that exist", () => {
  const rows = rowsOf(/\| feature \|[\s\S]*?\n\n/.exec(text('CONTRIBUTING.md'))?.[0] ?? '');
  const places = [
    'src/%',
    'src/%',
    'extension/sql/%',
    'src/cluster/diagnosis/subjects/%',
    'test/integration/%.test.ts',
  ];
  assert.ok(rows.length > 10);
  for (const [, ...cells] of rows)
    for (const [column, place] of places.entries())
      for (const [, name = ''] of cells[column]?.matchAll(/`(.+?)`/g) ?? [])
        assert.ok(existsSync(join(root, place.replace('%', name))), name);
});

test("CONTRIBUTING.md's table of the four folders names only files that exist", () => {
  const table = /\| \| `src\/backup`[\s\S]*?\n\n/.exec(text('CONTRIBUTING.md'))?.[0] ?? '';
  const folders = ['backup', 'restore', 'proxy', 'check'];
  assert.ok(rowsOf(table).length > 3);
  for (const [, ...cells] of rowsOf(table).filter(([title]) => !title?.endsWith('main test')))
    for (const [column, folder] of folders.entries())
      for (const [, name = ''] of cells[column]?.matchAll(/(?:^|; |\.ts`, )`(.+?)`/g) ?? [])
        assert.ok(existsSync(join(root, 'src', folder, name)), `${folder}/${name}`);
});

test("SECURITY.md lists every function that runs with its owner's rights", () => {
  const sources = ['extension/sql', 'src', 'deploy'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
      .filter((name) => /\.(sql|ts)$/.test(name))
      .map((name) => text(join(folder, name)).replace(/\$\{poolRole\}/g, 'pgkeeper_pool')),
  );
  const definers = sources
    .flatMap((source) => source.split(/create (?:or replace )?(?:function|procedure) /i))
    .filter((definition) => /security\s+definer/i.test(definition))
    .map((definition) => `\`${definition.split('(')[0]}\``);
  const table = /\| function \| gives[\s\S]*?\n\n/.exec(text('SECURITY.md'))?.[0] ?? '';
  assert.deepEqual(
    rowsOf(table).map(([name]) => name),
    definers.sort(),
  );
});

/** The anchors that GitHub generates for the headings. */
function anchorsOf(markdown: string): readonly string[] {
  return [...markdown.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\w\- ]/g, '')
      .replaceAll(' ', '-'),
  );
}

test('all links within the docs resolve', () => {
  for (const document of documents) {
    const links = [...text(document).matchAll(/\]\(([^)\s]+)\)/g)].map(([, link = '']) => link);
    for (const link of links.filter((one) => !/^https?:/.test(one))) {
      const [path = '', anchor] = link.split('#');
      const target = path === '' ? document : join(dirname(document), path);
      assert.ok(existsSync(join(root, target)), `${document}: ${link}`);
      if (anchor !== undefined)
        assert.ok(anchorsOf(text(target)).includes(anchor), `${document}: ${link} has no such heading`);
    }
  }
});

/** The texts of the files in these folders, by their paths. */
function sourcesIn(...folders: readonly string[]) {
  return folders
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(folder, name),
      ),
    )
    .filter((path) => statSync(join(root, path)).isFile())
    .map((path) => [path, text(path)] as const);
}

test('every page and heading that a message or a comment names exists', () => {
  const patterns = [
    /docs\/(?<page>[\w/-]+\.md)(, "(?<heading>[^"]+)")?/g,
    /"(?<heading>[^"\n]+)" in docs\/(?<page>[\w/-]+\.md)/g,
    /[('](?<page>[a-z-]+\.md)(#(?<anchor>[\w-]+))?[)']/g,
  ];
  const missing = sourcesIn('src', 'deploy', 'extension/sql')
    .filter(([path]) => !path.endsWith('.md'))
    .flatMap(([path, source]) =>
      patterns
        .flatMap((pattern) => [...source.replaceAll('\\', '').matchAll(pattern)])
        .filter(({ groups: { page, heading, anchor } = {} }) => {
          if (!existsSync(join(root, `docs/${page}`))) return true;
          const markdown = text(`docs/${page}`);
          if (anchor !== undefined) return !anchorsOf(markdown).includes(anchor);
          return heading !== undefined && !markdown.match(/^#+ .*/gm)?.some((line) => line.includes(heading));
        })
        .map(([reference]) => `${path}: ${reference}`),
    );
  assert.deepEqual(missing, []);
});

test('every example that a test on hosts or containers reads is on its page', () => {
  const uses = sourcesIn('test').flatMap(([, source]) => [
    ...source.matchAll(/manualBlock\(\s*'([\w.-]+)',\s*'([^']+)'/g),
  ]);
  assert.ok(uses.length > 20);
  for (const [, page = '', words = ''] of uses) manualBlock(page, words);
});

test('everything that package.json ships is there', () => {
  const { files } = JSON.parse(text('package.json')) as { readonly files: readonly string[] };
  for (const path of files.filter((one) => one !== 'dist')) assert.ok(existsSync(join(root, path)), path);
});

test('pages name only files that are shipped', () => {
  const shipped = documents.flatMap((document) => [
    ...text(document).matchAll(/(?:pgkeeper\/deploy|\/usr\/share\/pgkeeper)\/([\w.@-]*\w)/g),
  ]);
  for (const [, path = ''] of shipped) assert.ok(existsSync(join(root, 'deploy', path)), path);
  assert.match(text('docs/manual-install.md'), /pgkeeper\/pgkeeper\.service/);
});

test('the guide needs at most 11 commands before its first failover', () => {
  const blocks = manualBlocks('guide.md');
  const setUp = blocks.slice(
    0,
    blocks.findIndex((block) => block.includes('-m immediate')),
  );
  const counts = setUp.map((block) => {
    const [place = '', ...lines] = block.replace(/\\\n|<<'END'.*?\nEND/gs, '').split('\n');
    const commands = lines
      .join('\n')
      .replace(/'.*?'/g, '')
      .split(/\n|;|&&/);
    return commands.length * (place === '# on each host' ? 3 : 1);
  });
  assert.ok(setUp.length > 5 && counts.reduce((a, b) => a + b) <= 11, String(counts));
});
