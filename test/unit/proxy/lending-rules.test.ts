/** Which rules lend a proxy's address to its clients, and which addresses the module guards. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type AddressList,
  formatAddressList,
  nextAddressList,
  parseAddressList,
} from '../../../src/proxy/files/address-list.js';
import { lendingRules, type ServerRules } from '../../../src/proxy/files/lending-rules.js';
import { parseSharedRules } from '../../../src/settings/hba/rules.js';

const proxy = '10.0.0.1';
const forNodes = 'host all all 10.0.0.0/24 trust';
const serverWith = (...lines: readonly string[]): ServerRules => ({
  rules: parseSharedRules(lines.join('\n')),
  interfaces: null,
  names: new Map([
    ['db1', [proxy]],
    ['app1', ['10.0.9.1']],
  ]),
});
const lends = (...lines: readonly string[]): boolean => lendingRules(serverWith(...lines), proxy).length > 0;

test('a rule that admits by address alone lends that address', () => {
  for (const lines of [
    [forNodes],
    ['hostssl replication rep 10.0.0.1 255.255.255.255 trust'],
    ['host all all all ident map=a'],
    ['host all all samenet trust'],
    ['host all all db1 trust'],
    ['host all all .example.com trust'],
    ['hostssl all all 10.0.0.1/32 md5', forNodes],
    ['host all all db1 reject', forNodes],
    ['host all all all reject', 'host replication all 10.0.0.0/24 trust'],
    [forNodes, 'host all postgres all md5', 'host all all all trust'],
    [forNodes, 'host all all ::/0 trust'],
  ])
    assert.equal(lends(...lines), true, lines.join('\n'));
});

test('a rule lends nothing if it needs a secret, misses the proxy, is hidden, or trusts everybody anyway', () => {
  for (const lines of [
    ['local all all trust', 'host all all 127.0.0.1/32 trust', 'host all all app1 trust'],
    ['hostssl all all 10.0.0.0/24 trust clientcert=verify-full'],
    ['host all all 10.0.0.1/32 scram-sha-256', forNodes],
    ['hostssl all all 10.0.0.1/32 md5', 'hostnossl all all all reject', forNodes],
    ['host all all 0.0.0.0/0 trust'],
    [forNodes, 'host all all all trust'],
  ])
    assert.equal(lends(...lines), false, lines.join('\n'));
});

test("an address is guarded unless the server's clients or the cluster already depend on a rule for it", () => {
  const next = (before: AddressList | null, rule: string, isNeeded = false): AddressList =>
    parseAddressList(formatAddressList(nextAddressList(before, serverWith(rule), [proxy], () => isNeeded)));
  const upgraded = next(null, forNodes);
  assert.deepEqual(upgraded, { guarded: [], open: [proxy], inherited: [forNodes] });
  assert.deepEqual(next(upgraded, forNodes), upgraded);
  const corrected = next(upgraded, 'host all all all md5');
  assert.deepEqual(corrected, { guarded: [proxy], open: [], inherited: [] });
  assert.deepEqual(next(corrected, forNodes, true), corrected);
  assert.deepEqual(next(parseAddressList(''), forNodes), corrected);
  assert.deepEqual(next(parseAddressList(''), forNodes, true).open, [proxy]);
});
