/** Edits of one password file by several workers. */
import assert from 'node:assert/strict';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, beforeEach, test } from 'node:test';
import { editPassfile } from '../../../src/process/password-change.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-passfile-'));
const passfile = join(folder, 'pgpass');
const finish = () => editPassfile(passfile, () => 'new', true);

beforeEach(() => {
  writeFileSync(passfile, 'old');
  writeFileSync(`${passfile}.next`, 'new\nold\n');
});
after(() => rmSync(folder, { recursive: true }));

test('no edit that overlaps the end of a change brings the old password back', async () => {
  await Promise.all([
    finish(),
    ...[1, 2, 3].map((line) => editPassfile(passfile, (text) => `${line} ${text}`)),
  ]);
  assert.deepEqual([readFileSync(passfile, 'utf8'), readdirSync(folder)], ['new', ['pgpass']]);
});

test('the lock of a killed worker does not keep a change open', async () => {
  mkdirSync(`${passfile}.lock`);
  utimesSync(`${passfile}.lock`, 0, 0);
  await finish();
  assert.deepEqual(readdirSync(folder), ['pgpass']);
});
