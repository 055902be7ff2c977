/** The cluster in Patroni's shape. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { patroniCluster } from '../../../src/daemon/http/patroni-cluster.js';
import { clusterOf, gone, registry, voterOf } from '../../support/cluster-polls.js';

function membersOf(cluster: ClusterPoll): readonly Readonly<Record<string, unknown>>[] {
  return JSON.parse(JSON.stringify(patroniCluster(cluster, 'shop'))).members;
}

test('members have role, state, address and lag, and a witness is none', () => {
  const voters = [...registry.voters, voterOf('w', 4, 'witness')];
  const received = parseLsn('0/5000400');
  const keeperSettings = { http_listen: '*:8008', http_cert_file: 'a.crt' };
  const cluster = clusterOf(
    {
      n1: { observation: { received }, poll: { keeperSettings, syncStates: new Map([['n2', 'sync']]) } },
      n2: { observation: { received } },
      n3: { failure: gone },
    },
    { voters, nodes: voters },
  );
  const [n1, n2, n3, ...others] = membersOf(cluster);
  assert.deepEqual(n1, {
    name: 'n1',
    role: 'leader',
    state: 'running',
    host: 'n1',
    port: 5432,
    api_url: 'https://n1:8008/patroni',
    timeline: 2,
  });
  assert.deepEqual(n2, {
    name: 'n2',
    role: 'sync_standby',
    state: 'streaming',
    host: 'n2',
    port: 5432,
    timeline: 2,
    lag: 1024,
    receive_lag: 0,
    replay_lag: 1024,
    lsn: '0/5000000',
    receive_lsn: '0/5000400',
    replay_lsn: '0/5000000',
  });
  assert.deepEqual([n3?.['state'], n3?.['lag'], others], ['stopped', 'unknown', []]);
});

test('a master that is down or lacks a majority is no leader', () => {
  const free = { poll: { voteHolder: null } };
  const down = membersOf(clusterOf({ n1: { failure: gone } }));
  for (const members of [down, membersOf(clusterOf({ n2: free, n3: free }))])
    assert.deepEqual(
      members.map(({ role }) => role),
      ['replica', 'replica', 'replica'],
    );
  assert.equal(down[1]?.['lag'], 'unknown');
});
