/** What `check` reports when a server refuses replication connections from other nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explanationOf, formatLines } from '../../../src/cli/commands/explain.js';
import { followingFindings } from '../../../src/cluster/diagnosis/subjects/following.js';
import type { Refusal } from '../../../src/cluster/polls/following-probe.js';
import { diagnose } from '../../../src/diagnosis/diagnose.js';
import { clusterOf } from '../../support/cluster-polls.js';

const refusal: Refusal = {
  from: 'n3',
  fromHost: '10.0.0.3',
  to: 'n2',
  user: 'replicator',
  reason: 'no pg_hba.conf entry for replication connection from host "***", user "***", no encryption',
  isCertain: true,
};

function following(changes: readonly Partial<Refusal>[]) {
  return { refusals: changes.map((change) => ({ ...refusal, ...change })), unverified: [] };
}

const judged = (...changes: readonly Partial<Refusal>[]) => followingFindings(following(changes));

test('without refusals the check passes, and names the hosts whose password file was not tested', () => {
  const output = (...unverified: readonly string[]) =>
    followingFindings({ refusals: [], unverified }).map(({ level, text }) => `${level}: ${text}`);
  assert.deepEqual(output(), ['ok: every node could follow every other']);
  assert.match(output('n2', 'n3')[0] ?? '', /^ok: .*as far as this host can tell; .*host of n2 and n3/);
});

test('a pg_hba.conf that refuses the other nodes is one problem, with a line for each node', () => {
  const [found, ...more] = judged({}, { from: 'n1', fromHost: 'db1.example' });
  assert.deepEqual(more, []);
  assert.deepEqual([found?.level, found?.node], ['problem', 'n2']);
  assert.match(found?.text ?? '', /refuses n3, n1,.* as replicator/);
  assert.deepEqual(found?.fix?.split('\n').slice(1), [
    'host replication replicator 10.0.0.3/32 md5',
    'host replication replicator db1.example md5',
  ]);
});

test('the pg_hba.conf lines handle IPv6, sockets and names that need quotes', () => {
  const lineOf = (change: Partial<Refusal>) => judged(change)[0]?.fix?.split('\n')[1];
  assert.equal(lineOf({ fromHost: 'fd00::3' }), 'host replication replicator fd00::3/128 md5');
  assert.equal(lineOf({ fromHost: '/tmp' }), 'local replication replicator md5');
  assert.equal(lineOf({ user: 'Rep-1' }), 'host replication "Rep-1" 10.0.0.3/32 md5');
});

test('a password that is stored only for the current master is to be added where it is missing', () => {
  for (const reason of [
    'fe_sendauth: no password supplied',
    'password authentication failed for user "***"',
  ]) {
    const [found] = judged({ reason });
    assert.equal(found?.level, 'problem');
    assert.match(found?.fix ?? '', /^on n3: .*pgpass.*\n\*:\*:\*:replicator:PASSWORD$/);
  }
});

test('a refusal that was seen only from this host is a warning', () => {
  const [found] = judged({ isCertain: false });
  assert.equal(found?.level, 'warning');
  assert.match(found?.fix ?? '', /pgkeeper check on the host of n3/);
});

test('explain names a node that refuses the others, and is silent if none does', () => {
  const output = (...changes: readonly Partial<Refusal>[]) =>
    formatLines(explanationOf(diagnose({ cluster: clusterOf(), following: following(changes) })))
      .join('\n')
      .replace(/\s+/g, ' ');
  assert.match(output({}), /Warning: n2 refuses n3, .*it would not be promoted.*pgkeeper check/);
  assert.doesNotMatch(output(), /Warning/);
});

test('a refusal by the master is not described as a risk of its promotion', () => {
  const [found] = followingFindings(following([{}]), 'n2');
  assert.match(found?.sentence ?? '', /^n2 is the master, and refuses n3, which must stream from it/);
});
