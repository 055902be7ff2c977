/** Passwords in client rules are never printed, and printed rules can be given back. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { maskRules, unmaskRules } from '../../../src/settings/hba/secrets.js';

const stored = [
  'host all "a b" \\\n  all md5  # as it is\r\n',
  'host all a all ldap ldapbindpasswd="hunter2 ""hunter2"" #hunter2" ldapport=389\r\n',
  'host all b all ldap "ldapbindpasswd=hunter2 hunter2"\n',
  'host all c all ldap ldapbind\\\npasswd=hun\\\nter2\n',
  '#host all d all radius radiussecrets=hunter2\n',
  'host all e all radius radiussecrets="""hunter2"",""hunter2"""',
].join('');

test('a password is masked however it is written, and other lines stay as they are', () => {
  const masked = maskRules(stored);
  assert.doesNotMatch(masked, /hun|ter2/);
  assert.ok(masked.startsWith('host all "a b" \\\n  all md5  # as it is\r\n'));
  assert.match(masked, /ldapbindpasswd=\*{8} ldapport=389\r\n/);
});

test('masked lines get their passwords back, unless they were changed', () => {
  const added = '\nhost all f all md5\n';
  assert.deepEqual(unmaskRules(maskRules(stored) + added, stored), { text: stored + added, unknown: [] });
  assert.deepEqual(unmaskRules(maskRules(stored).replace('389', '636'), stored).unknown, [3]);
  assert.deepEqual(unmaskRules(maskRules(stored), '').unknown, [3, 4, 5, 7]);
});
