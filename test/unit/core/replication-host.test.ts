/** A standby follows a node at any of its hosts, and is pointed at the present one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { followConninfo, isPointedAt, usesReplicationHost } from '../../../src/core/detection/following.js';
import { withReplicationHosts } from '../../../src/core/detection/replication-host.js';
import { streamsFrom } from '../../../src/core/detection/suspicion.js';
import { keywordOf } from '../../../src/core/formats/conninfo.js';
import type { Observation, Voter } from '../../../src/core/model/types.js';

const plain: Voter = {
  name: 'n1',
  kind: 'node',
  conninfo: 'host=a hostaddr=10.0.0.1 port=5433',
  database: 'd',
  seqno: 1,
};
const moved: Voter = { ...plain, replicationHost: 'c', formerReplicationHost: 'b' };

function standbyOf(host: string, port = 5433): Observation {
  const walReceiver = { status: 'streaming', host, port, lastMessageAgeMs: 0 };
  return { primaryConninfo: `host=${host} port=${port}`, walReceiver } as Observation;
}

test('a standby is recognised at the registered, the former and the present host', () => {
  for (const follows of [isPointedAt, streamsFrom]) {
    assert.deepEqual(
      ['a', 'b', 'c', 'd'].map((host) => follows(standbyOf(host), moved)),
      [true, true, true, false],
    );
    assert.equal(follows(standbyOf('c', 5432), moved), false);
    assert.equal(follows(standbyOf('c'), plain), false);
  }
});

test('only the present host needs no re-pointing', () => {
  assert.deepEqual(
    ['a', 'b', 'c'].map((host) => usesReplicationHost(standbyOf(host), moved)),
    [false, false, true],
  );
  assert.equal(usesReplicationHost(standbyOf('a'), plain), true);
});

test('primary_conninfo gets the replication host, and loses the hostaddr of the other network', () => {
  const written = followConninfo({ ...plain, name: 'n2' }, plain.conninfo, moved, '');
  assert.deepEqual(
    ['host', 'hostaddr', 'port'].map((key) => keywordOf(written, key)),
    ['c', undefined, '5433'],
  );
});

test('a voter takes the hosts of its registered node, but not those of a server that replaces it', () => {
  assert.deepEqual(withReplicationHosts(plain, [moved]), moved);
  assert.deepEqual(withReplicationHosts(moved, [plain]), plain);
  assert.deepEqual(withReplicationHosts(plain, [{ ...moved, conninfo: 'host=z' }]), plain);
});
