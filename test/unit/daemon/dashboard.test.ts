/** What the dashboard concludes from a poll: health, streams, remedies and links. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import type { Voter } from '../../../src/core/model/types.js';
import { overviewOf } from '../../../src/daemon/http/dashboard/overview.js';
import { clusterOf, gone, registry, voterOf } from '../../support/cluster-polls.js';
import { pollOf } from '../../support/dashboard-polls.js';

const down = { failure: gone, state: null };
const orphan = { observation: { walReceiver: null }, poll: { voteHolder: null } };
const withAll = (change: Partial<Voter>) => ({
  nodes: registry.nodes.map((node) => ({ ...node, ...change })),
});

const cases: readonly (readonly [ClusterPoll, string])[] = [
  [clusterOf(), 'ok All is well: n1 takes writes, and n2 is ready to take over.'],
  [pollOf(['n1']), 'warning n1 takes writes, but no node could take over.'],
  [pollOf(['n1', 'n2']), 'warning n1 takes writes, but 1 warning needs attention.'],
  [clusterOf({ n3: down }), 'warning n1 takes writes, but n3 does not answer, and no node could take over.'],
  [
    clusterOf({ n1: { observation: { received: parseLsn('1/0') } } }),
    'warning n1 takes writes, but 2 warnings need attention.',
  ],
  [clusterOf({ n3: { state: null } }), 'warning n1 takes writes, but 1 warning needs attention.'],
  [
    clusterOf({}, withAll({ pause: 'on' })),
    'warning n1 takes writes, but the cluster is paused, so no node would take over.',
  ],
  [
    clusterOf({ n1: { observation: { names: 'pgkeeper_hold' } } }),
    'problem n1 is the master, but its commits wait for standbys.',
  ],
  [
    clusterOf({ n2: { observation: { inRecovery: false } } }),
    'problem n1 is the master, but n2 is writable too.',
  ],
  [
    clusterOf({ n2: orphan, n3: orphan }),
    'problem n1 is the master, but is seen to hold only 1 of the 2 votes it needs.',
  ],
  [clusterOf({ n1: down }), 'problem The master n1 does not answer, but still holds 2 of 3 votes.'],
  [
    clusterOf({ n1: down, n2: orphan, n3: orphan }),
    'problem There is no master: n1 does not answer, and n2 is next to be promoted.',
  ],
  [
    clusterOf({ n1: down, n2: down, n3: orphan }),
    'problem No master is in sight: only 1 of 3 voters can be reached from here.',
  ],
  [
    clusterOf({ n1: down, n2: { observation: { inRecovery: false } } }),
    'problem n2 is writable, but is not recorded as the master yet.',
  ],
];

test('the health sentence names the worst fact', () => {
  for (const [poll, expected] of cases) {
    const { level, text } = overviewOf(poll).health;
    assert.equal(`${level} ${text}`, expected);
  }
});

test('every warning has a remedy of its own', () => {
  const request = { id: 7, kind: 'switchover', target: 'n2', state: 'running', epoch: 4 } as const;
  const polls = [
    ...cases.map(([poll]) => poll),
    clusterOf({}, withAll({ maintenance: true })),
    clusterOf({}, withAll({ pause: 'ending' })),
    clusterOf({}, withAll({ request })),
    clusterOf({}, { syncNeeded: 0 }),
    clusterOf({ n1: { observation: { replication: [] } } }),
    clusterOf({ n3: { observation: { replayPaused: true, replayHeldUp: true } } }),
    clusterOf({}, { nodes: [...registry.nodes, voterOf('n4', 4)] }),
  ];
  const warnings = polls.flatMap((poll) => overviewOf(poll).cluster.warnings);
  assert.ok(new Set(warnings.map(({ remedy }) => remedy)).size >= 13);
  for (const { text, remedy } of warnings) assert.notEqual(remedy, 'run pgkeeper check', text);
});

test('a standby hangs on the node from which it streams', () => {
  const upstreams = (poll: ClusterPoll) => overviewOf(poll).cluster.members.map(({ upstream }) => upstream);
  assert.deepEqual(upstreams(clusterOf()), [null, 'n1', 'n1']);
  assert.deepEqual(upstreams(clusterOf({ n3: orphan })), [null, 'n1', null]);
  const walReceiver = { status: 'streaming', host: '10.0.0.2', port: 5432, lastMessageAgeMs: 1 };
  const election = pollOf(['n1', 'n2', 'n3'], { n1: down, n2: orphan, n3: { observation: { walReceiver } } });
  assert.deepEqual(upstreams(election), [null, null, 'n2']);
});

test('the lag is unknown while no master answers', () => {
  const lags = (poll: ClusterPoll) => overviewOf(poll).cluster.members.map(({ lagBytes }) => lagBytes);
  assert.deepEqual(lags(clusterOf()), [0, 0, 0]);
  assert.deepEqual(lags(clusterOf({ n1: down })), [null, null, null]);
});

test("the link to a node's dashboard follows its settings", () => {
  const link = (keeperSettings: Record<string, string>) =>
    overviewOf(pollOf(['n1', 'n2'], { n2: { poll: { keeperSettings } } })).cluster.members[1]?.dashboard;
  assert.equal(link({ http_listen: '*:8008' }), 'http://10.0.0.2:8008/ui');
  assert.equal(link({ http_listen: '[fd00::2]:443', http_cert_file: 'c' }), 'https://[fd00::2]:443/ui');
  assert.equal(link({ http_listen: '127.0.0.1:8008' }), null);
  assert.equal(link({}), null);
});

test('the overview has no password, even if an error quotes one', () => {
  const failure = { ...gone, kind: 'privilege', message: 'bad conninfo host=a password=hunter2' } as const;
  const text = JSON.stringify(overviewOf(pollOf(['n1', 'n2', 'n3'], { n3: { failure } })));
  assert.match(text, /bad conninfo/);
  assert.doesNotMatch(text, /hunter2/);
});

test('no stream is drawn from a master that does not answer, and nothing advises its removal', () => {
  const { members, warnings } = overviewOf(clusterOf({ n1: down })).cluster;
  for (const { upstream, isSenderSilent } of members.slice(1))
    assert.deepEqual({ upstream, isSenderSilent }, { upstream: null, isSenderSilent: true });
  assert.doesNotMatch(JSON.stringify(warnings), /del-node/);
});

test('a blocked failover counts the voters that would be left while the master lives', () => {
  const blocked = (poll: ClusterPoll) => overviewOf(poll).cluster.takeover.blockedBy.join();
  assert.match(blocked(clusterOf({ n3: down })), /1 of 3 voters would be left, 2 needed/);
  assert.match(blocked(clusterOf({ n1: down, n3: down })), /1 of 3 voters available, 2 needed/);
});
