/** Where `join` puts the master's rule files, and what becomes of the host's own. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { PathContent } from '../../../src/process/authentication-files.js';
import { writeContents } from '../../../src/setup/join/files.js';
import { placeRules, withLostEntries, withOwnLines } from '../../../src/setup/join/rules.js';

const file = (text: string): PathContent => ({ kind: 'file', text });
const filesIn = (folder: string) => ({
  hba_file: join(folder, 'pg_hba.conf'),
  ident_file: join(folder, 'pg_ident.conf'),
});

function scratch(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-rules-'));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

test('a file from elsewhere is used only if this host has the same, and is else copied below pg_hba.conf', (t) => {
  const root = scratch(t);
  const [same, other, absent, here] = ['same', 'other', 'absent', 'here'].map((name) => join(root, name)) as [
    string,
    string,
    string,
    string,
  ];
  for (const path of [same, other, absent]) writeFileSync(path, 'a\n');
  const unchanged = `host all @${same},"@name" all md5 # @comment\r\n`;
  const master = new Map<string, PathContent>([
    [
      '/m/pg_hba.conf',
      file(`${unchanged}host @"/m/my list" \\\n@${other} all md5\ninclude_if_exists ${absent}\n`),
    ],
    ['/m/my list', file('@"my list"')],
    [same, file('a\n')],
    [other, file('b\n')],
    [absent, { kind: 'missing' }],
  ]);
  const { contents } = placeRules(master, filesIn('/m'), filesIn(here), () => true);
  assert.deepEqual(
    [...contents],
    [
      [join(here, 'my list'), file('@"my list"')],
      [join(here, 'pgkeeper.included', other), file('b\n')],
      [join(here, 'pgkeeper.included', absent), { kind: 'missing' }],
      [
        join(here, 'pg_hba.conf'),
        file(
          `${unchanged}host @"my list" @"pgkeeper.included${other}" all md5\ninclude_if_exists "pgkeeper.included${absent}"\n`,
        ),
      ],
    ],
  );
});

test("an adopted standby keeps its lines for the workers' role, once, and no others", (t) => {
  const folder = scratch(t);
  const path = join(folder, 'pg_hba.conf');
  writeFileSync(path, 'host all keeper 10.0.0.1/32 md5\nhost all keeper,app all trust\n');
  const plan = { contents: new Map([[path, file('host all keeper 10.0.0.2/32 md5')]]), notes: [] };
  for (const notes of [1, 0]) {
    const next = withOwnLines(plan, path, 'keeper');
    assert.equal(next.notes.length, notes);
    writeContents(next.contents, statSync(folder), true);
    assert.deepEqual(readFileSync(path, 'utf8').match(/^host.*/gm), [
      'host all keeper 10.0.0.2/32 md5',
      'host all keeper 10.0.0.1/32 md5',
    ]);
  }
});

test('a link is replaced, and its target stays as it is', (t) => {
  const folder = scratch(t);
  mkdirSync(join(folder, 'etc'));
  const [path, target] = [join(folder, 'etc', 'pg_hba.conf'), join(folder, 'common')];
  writeFileSync(target, 'old');
  symlinkSync(target, path);
  writeContents(new Map([[path, file('new')]]), statSync(folder), true);
  assert.deepEqual(
    [path, target, `${path}.before-pgkeeper`].map((one) => readFileSync(one, 'utf8')),
    ['new', 'old', 'old'],
  );
});

test('the lost lines of pg_ident.conf and of a list are named', (t) => {
  const folder = scratch(t);
  const [{ hba_file, ident_file }, list] = [filesIn(folder), join(folder, 'admins')];
  writeFileSync(ident_file, '# a comment\nstaff  ann app\nstaff bob app\n');
  writeFileSync(list, 'ann\n');
  const contents = new Map([
    [ident_file, file('staff ann app # same')],
    [list, file('bob')],
  ]);
  const { lostLines, notes } = withLostEntries({ contents, notes: [] }, hba_file);
  assert.deepEqual(lostLines, [], 'they need no consent');
  assert.match(notes.join(), /lines: pg_ident.conf: staff bob app; admins: ann\./);
});
