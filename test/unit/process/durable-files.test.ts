/** What the flushed writes keep: owner, mode and links. test/faults/power-cuts.test.ts cuts the power after them. */
import assert from 'node:assert/strict';
import {
  chmodSync,
  chownSync,
  lchownSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { temporaryFor } from '../../../src/process/files/access.js';
import { makeFolder, removeEntry, replaceFile, rewriteFile } from '../../../src/process/files/durable.js';
import {
  extendFileAsync,
  removeEntryAsync,
  replaceFileAsync,
  rewriteFileAsync,
} from '../../../src/process/files/durable-async.js';

const top = mkdtempSync(join(tmpdir(), 'pgkeeper-durable-'));
chmodSync(top, 0o755);
after(() => rmSync(top, { recursive: true }));
const isRoot = process.getuid?.() === 0;
const stranger = 54_321;
const text = (path: string): string => readFileSync(path, 'utf8');

/** A file with the text "old", and a relative link to it. */
function linkedFile() {
  const folder = mkdtempSync(join(top, 'case-'));
  const [file, link] = [join(folder, 'file'), join(folder, 'link')];
  writeFileSync(file, 'old');
  chmodSync(file, 0o664);
  symlinkSync('file', link);
  return { folder, file, link };
}

for (const [write, result] of [
  [rewriteFile, 'new'],
  [rewriteFileAsync, 'new'],
  [extendFileAsync, 'oldnew'],
] as const) {
  test(`${write.name} replaces the file behind a link, and keeps its owner and mode`, async () => {
    const { folder, file, link } = linkedFile();
    if (isRoot) chownSync(file, stranger, stranger + 1);
    const before = statSync(file);
    await write(link, 'new');
    const now = statSync(file);
    assert.deepEqual([text(file), now.mode, now.uid, now.gid], [result, before.mode, before.uid, before.gid]);
    assert.notEqual(now.ino, before.ino);
    assert.ok(lstatSync(link).isSymbolicLink());
    assert.deepEqual(readdirSync(folder), ['file', 'link']);
  });

  test(`${write.name} as root follows no user's link to another's file`, { skip: !isRoot }, async () => {
    const { file, link } = linkedFile();
    lchownSync(link, stranger, stranger);
    await assert.rejects(async () => write(link, 'new'), /belongs to another user/);
    assert.equal(text(file), 'old');
  });
}

for (const write of [replaceFile, replaceFileAsync]) {
  test(`${write.name} makes a private file, and follows no link`, async () => {
    const { file, link } = linkedFile();
    symlinkSync(file, temporaryFor(link));
    await write(link, 'new');
    assert.deepEqual([text(file), text(link), lstatSync(link).mode & 0o777], ['old', 'new', 0o600]);
  });

  test(`${write.name} leaves nothing behind when it fails`, async () => {
    const { folder } = linkedFile();
    makeFolder(join(folder, 'taken', 'below'), 0o700);
    await assert.rejects(async () => write(join(folder, 'taken'), 'new'), { code: 'EISDIR' });
    assert.deepEqual(readdirSync(folder), ['file', 'link', 'taken']);
  });
}

test('a writable file that cannot be replaced is extended in place', { skip: !isRoot }, async () => {
  for (const uid of [0, stranger]) {
    const { folder, file } = linkedFile();
    chmodSync(folder, 0o755);
    chownSync(file, uid, 0);
    process.seteuid?.(stranger);
    await extendFileAsync(file, 'new').finally(() => process.seteuid?.(0));
    assert.deepEqual([text(file), statSync(file).uid], ['oldnew', uid]);
  }
});

for (const remove of [removeEntry, removeEntryAsync])
  test(`${remove.name} removes a link and not its target, and accepts a missing folder`, async () => {
    const { folder, link } = linkedFile();
    for (const path of [link, link, join(folder, 'missing', 'file')]) await remove(path);
    assert.deepEqual(readdirSync(folder), ['file']);
  });
