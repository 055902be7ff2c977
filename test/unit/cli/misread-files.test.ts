/** Password files, rules and values that would be misread get a message with the cause. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { parseSecrets } from '../../../src/backup/setup/s3-options.js';
import { tokenFileFindings } from '../../../src/check/token-file.js';
import { parseChanges } from '../../../src/cli/commands/set/arguments.js';
import { parseSharedRules } from '../../../src/settings/hba/rules.js';
import { givenTextProblems } from '../../../src/settings/hba/text-problems.js';
import { unknownNameTexts } from '../../../src/settings/hba/unknown-names.js';
import { lastingPasswordInFile, passwordInFile } from '../../../src/terminal/given-password.js';

const folder = mkdtempSync(join(tmpdir(), 'misread-'));
after(() => rmSync(folder, { recursive: true }));

function fileWith(text: string): string {
  writeFileSync(join(folder, 'given'), text);
  return join(folder, 'given');
}

test('a password file with more than the password is refused with the cause, and without its contents', () => {
  for (const [text, cause] of [
    [' hunter2\n', /a blank before/],
    ['hunter2\u00a0\r\n', /a blank after/],
    ['"hunter2"\n', /quotes around/],
    ["'hunter2'", /quotes around/],
    ['“hunter2”', /quotes around/],
    ['export PGPASSWORD=hunter2\n', /"export NAME="/],
    ['password=hunter2\n', /a name and "="/],
    ['POSTGRES_PASSWORD: hunter2\n', /a name and "="/],
    ['# the password\nhunter2\n', /a comment/],
    ['[pgkeeper]\nhunter2\n', /a section header/],
    ['\nhunter2\n', /an empty line/],
    ['10.0.0.1:5432:*:pgkeeper:hunter2\n', /\.pgpass/],
  ] as const)
    assert.throws(
      () => passwordInFile(fileWith(text)),
      ({ message }: Error) => cause.test(message) && !message.includes('hunter2'),
      text,
    );
  assert.match(tokenFileFindings('n1', fileWith('"hunter2"\n'))[0]?.text ?? '', /quotes around/);
  assert.deepEqual(tokenFileFindings('n1', fileWith('hunter2 \n')), []);
  assert.throws(() => parseSecrets(Buffer.from('export AWS_ACCESS_KEY_ID=a')), /line 1 begins with "export"/);
});

test('a password is never changed, and an odd one can still be given', () => {
  for (const password of ['#hunter2', 'two words', 'c2VjcmV0pwd==', 'a=b', '"half', '[x]'])
    assert.equal(passwordInFile(fileWith(`\ufeff${password}\r\n\r\n`)), password);
  assert.equal(passwordInFile(fileWith('*:*:*:pgkeeper:"hunter2" \n')), '"hunter2" ');
  assert.equal(lastingPasswordInFile(fileWith('"hunter2"\n')), '"hunter2"');
});

test('a name in a rule that does not exist is reported, with the name that may be meant', () => {
  const known = { major: 16, roles: ['guest', 'staff'], databases: ['shop'] };
  const textsOf = (names: string, major = 16) =>
    unknownNameTexts(parseSharedRules(`host ${names} all reject`), { ...known, major }).join();
  assert.equal(textsOf('all,replication,samerole,shop,/^a all,+staff,"guest",/^b,pgkeeper_pool'), '');
  assert.match(
    textsOf('ALL guest'),
    /database "ALL", which does not exist, so it keeps nobody out.* mean all,/,
  );
  for (const role of ['Guest', "'guest'", '+GUEST']) assert.match(textsOf(`all ${role}`), /mean guest,/);
  assert.match(textsOf('"all" guest'), /database "all"/);
  assert.match(textsOf('all /^b', 15), /role "\/\^b"/);
});

test('a huge value or rule file meets its limit', () => {
  const rules = (count: number): string => 'host shop app 10.0.0.1/32 md5\n'.repeat(count);
  assert.deepEqual(givenTextProblems(`${rules(1999)}host "a\u00a0b" all all md5 # c\u00a0d`), []);
  assert.match(givenTextProblems(rules(2001)).join(), /2001 rules, and the limit is 2000/);
  assert.match(givenTextProblems('#'.repeat(300_000)).join(), /larger than 256 kB/);
  assert.match(givenTextProblems('\nhost\u00a0all all all md5').join(), /^line 2 has a no-break/);
  assert.equal(parseChanges([`search_path=${'a'.repeat(8192)}`], [])['search_path']?.length, 8192);
  assert.throws(() => parseChanges([`search_path=${'a'.repeat(8193)}`], []), /the limit is 8192/);
});
