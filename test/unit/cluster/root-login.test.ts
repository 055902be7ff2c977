/** How root finds the user that owns a server, and acts as that user. */
import assert from 'node:assert/strict';
import { chownSync, lchownSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { accountOwning } from '../../../src/process/accounts.js';
import { actingAs } from '../../../src/process/change-user.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-root-'));
after(() => rmSync(folder, { recursive: true }));

test("root takes the owner's rights, but not through a link of another user", {
  skip: process.getuid?.() !== 0,
}, async () => {
  const { uid = 0, gid = 0 } = ownerOfServers() ?? {};
  const [data, link, secret] = [join(folder, 'data'), join(folder, 'link'), join(folder, 'secret')];
  mkdirSync(data);
  assert.equal(accountOwning(data), null, 'it belongs to root');
  chownSync(data, uid, gid);
  symlinkSync(data, link);
  const account = accountOwning(link);
  assert.equal(account?.uid, uid);
  lchownSync(link, uid - 1, gid);
  assert.equal(accountOwning(link), null);
  writeFileSync(secret, 'text', { mode: 0o640 });
  assert.equal(await actingAs(account, () => readFileOrEmpty(secret)), '');
  assert.equal(readFileOrEmpty(secret), 'text');
});
