/** Root takes all of another user's ids for a piece of work, and gets its own back whatever happens. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { idsOf, lookUpAccount } from '../../../src/process/accounts.js';
import { withOwnRights, withRightsOf, withRightsOfAsync } from '../../../src/process/change-user.js';

const rights = () => ({ uid: process.geteuid?.(), gid: process.getegid?.(), groups: process.getgroups?.() });

test('an account is found by its name or by its uid', () => {
  const passwd = 'root:x:0:0::/:/bin/sh\n26:x:7:7::/:/bin/sh\npostgres:x:26:27::/var/lib/pgsql:/bin/sh\n';
  const postgres = { name: 'postgres', uid: 26, gid: 27, home: '/var/lib/pgsql' };
  assert.deepEqual(lookUpAccount('postgres', passwd), postgres);
  assert.deepEqual(lookUpAccount(26, passwd), postgres);
  assert.equal(lookUpAccount(27, passwd), null);
});

test("borrowed rights include none of root's groups, and end with the work", async () => {
  const own = rights();
  const stranger = idsOf(54_321);
  const borrowed = own.uid === 0 ? { ...stranger, groups: [stranger.gid] } : own;
  assert.deepEqual(withRightsOf(stranger, rights), borrowed);
  assert.equal(withRightsOf(stranger, () => withOwnRights(rights)).uid, own.uid);
  await withRightsOfAsync(stranger, async () => {
    assert.deepEqual(withRightsOf(stranger, rights), borrowed);
    assert.deepEqual(withOwnRights(rights), borrowed);
  });
  assert.throws(() => withRightsOf(stranger, () => assert.fail('at once')), /at once/);
  await assert.rejects(
    withRightsOfAsync(stranger, async () => assert.fail('later')),
    /later/,
  );
  assert.deepEqual(rights(), own);
});
