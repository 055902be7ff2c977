/** What `status` reports for a given poll of the cluster. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { statusLines } from '../../../src/cli/commands/status/status.js';
import { type ClusterPoll, isSameNode } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { parseState } from '../../../src/text/worker-state.js';
import { clusterOf, gone, noObstacles, voterOf } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

test('a healthy cluster has the documented JSON values', () => {
  const status = statusOf(clusterOf());
  assert.equal(status.epoch, 4);
  assert.equal(status.master, 'n1');
  assert.equal(status.sync, 'on');
  assert.deepEqual(status.quorum, { voters: 3, needed: 2, held: 3 });
  assert.deepEqual(status.warnings, []);
  const { name, role, state, reachable, is_nextmaster, is_sync, timeline, lag_bytes } =
    status.nodes[1] ?? assert.fail();
  assert.deepEqual(
    { name, role, state, reachable, is_nextmaster, is_sync, timeline, lag_bytes },
    {
      name: 'n2',
      role: 'standby',
      state: 'standby:connected',
      reachable: true,
      is_nextmaster: true,
      is_sync: true,
      timeline: 2,
      lag_bytes: 0,
    },
  );
});

test('an unreachable server is shown as unreachable, with the reason, whatever its worker last reported', () => {
  const status = statusOf(clusterOf({ n3: { failure: gone } }));
  const node = status.nodes[2];
  assert.equal(node?.reachable, false);
  assert.equal(node?.state, 'unreachable');
  assert.match(node?.error ?? '', /connection refused/);
  assert.match(status.warnings.join(), /n3 cannot be reached from here/);
});

test('a server that is down for a rejoin is shown as rejoining', () => {
  const status = statusOf(clusterOf({ n3: { failure: gone, state: 'rejoining' } }));
  assert.equal(status.nodes[2]?.state, 'rejoining');
});

test('a server without a worker is distinguished from an unreachable one', () => {
  const status = statusOf(clusterOf({ n2: { state: null } }));
  assert.equal(status.nodes[1]?.reachable, true);
  assert.equal(status.nodes[1]?.worker, false);
  assert.equal(status.nodes[1]?.state, 'unreachable');
  assert.match(status.warnings.join(), /n2 has no running worker/);
});

test('a standby that does not stream gets a warning, whatever the state of its worker', () => {
  const status = statusOf(clusterOf({ n1: { observation: { replication: [] } } }));
  assert.equal(status.nodes[1]?.state, 'standby:connected');
  assert.match(status.warnings.join('\n'), /^n2 does not stream from n1\b/m);
  assert.match(status.warnings.join('\n'), /^n3 does not stream from n1\b/m);
  const gone1 = statusOf(clusterOf({ n1: { failure: gone }, n3: { failure: gone } }));
  assert.doesNotMatch(gone1.warnings.join(), /does not stream/, 'only the master could report it');
});

test('a worker that has been silent for long counts as not running', () => {
  const silent = { workers: [{ node: 'n2', state: parseState('standby:connected'), silentMs: 120_000 }] };
  const status = statusOf(clusterOf({ n1: { poll: silent }, n2: { poll: silent }, n3: { poll: silent } }));
  assert.equal(status.nodes[1]?.worker, false);
});

test('sync is off if not configured, and degraded without a standby', () => {
  assert.equal(statusOf(clusterOf({}, { syncWished: 0, syncNeeded: 0, syncMembers: [] })).sync, 'off');
  assert.equal(statusOf(clusterOf({}, { syncNeeded: 0 })).sync, 'degraded');
});

test('a synchronous set smaller than configured gets a warning, and only its members are marked', () => {
  const status = statusOf(
    clusterOf(
      { n3: { failure: gone } },
      { syncWish: 'ANY 2 (n2, n3)', syncWished: 2, syncNeeded: 1, syncMembers: ['n2'] },
    ),
  );
  assert.equal(status.sync, 'on', 'the value of release 0.2.0');
  assert.deepEqual(status.sync_set, { needed: 1, wished: 2, members: ['n2'] });
  const { [0]: head, [4]: n2, [5]: n3 } = statusLines(status);
  assert.match(head ?? '', / {3}sync 1 of 2 {3}/);
  assert.match(n2 ?? '', /^n2 .* sync /);
  assert.doesNotMatch(n3 ?? '', / sync /);
  assert.match(
    status.warnings.join(),
    /commits wait for 1 standby, .* asks for 2; restore replication to n3/,
  );
  assert.match(statusLines(statusOf(clusterOf()))[0] ?? '', / {3}sync on {3}/);
  const degraded = statusOf(clusterOf({}, { syncNeeded: 0 }));
  assert.ok(!degraded.nodes.some((node) => node.is_sync));
});

test('the lag is what the master has flushed and the standby has not replayed', () => {
  const behind = parseLsn('0/4FFF000');
  const replication = [
    { name: 'n2', state: 'streaming', sentLsn: behind, flushLsn: behind, replayLsn: behind, priority: 1 },
  ];
  const status = statusOf(
    clusterOf({ n1: { observation: { replication } }, n2: { observation: { replayed: behind } } }),
  );
  assert.equal(status.nodes[1]?.lag_bytes, 0x1000);
});

test('an old master that is still writable gets a warning', () => {
  const status = statusOf(clusterOf({ n3: { observation: { inRecovery: false } } }));
  assert.match(status.warnings.join(), /n3 is writable, but n1 is the master of epoch 4/);
});

test('without a reachable master, each standby shows its last contact', () => {
  const walReceiver = { status: 'streaming', host: 'n2', port: 5432, lastMessageAgeMs: 10 };
  const status = statusOf(
    clusterOf({
      n1: { failure: gone },
      n2: { observation: { walReceiver: null }, poll: { replayedAgeMs: 12_000 } },
      // A message from another standby is not contact with the master.
      n3: { observation: { walReceiver }, poll: { replayedAgeMs: null } },
    }),
  );
  assert.match(status.warnings.join('\n'), /^n2's last contact with master n1: 12 s ago;/m);
  assert.match(status.warnings.join('\n'), /^n3 has had no contact with master n1 since it started;/m);
  assert.ok(Math.abs(Date.now() - 12_000 - Date.parse(status.nodes[1]?.heard_of_master ?? '')) < 2000);
  const healthy = statusOf(clusterOf());
  assert.doesNotMatch(healthy.warnings.join(), /contact/);
  assert.ok(Date.parse(healthy.nodes[1]?.heard_of_master ?? '') > Date.now() - 2000, 'by its stream');
});

test('votes count only when the master’s own worker holds them', () => {
  const status = statusOf(
    clusterOf({ n2: { poll: { voteHolder: 'n3' } }, n3: { poll: { voteHolder: null } } }),
  );
  assert.equal(status.quorum.held, 1);
});

test('two nodes without a witness are warned about; a witness ends the warning and is shown as one', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  assert.match(
    statusOf(clusterOf({}, { voters: pair, nodes: pair })).warnings.join(),
    /two nodes without a witness: if the master's host is lost, writes stop/,
  );
  const ofStrict = { poll: { keeperSettings: { quorum: 'strict' } } };
  assert.match(
    statusOf(clusterOf({ n1: ofStrict, n2: ofStrict }, { voters: pair, nodes: pair })).warnings.join(),
    /quorum = strict: if either node fails, there is no majority and writes stop/,
  );
  const identity = { token: 't', systemIdentifier: '8', timeline: 1, address: '10.0.0.9:5432' };
  const witness = { ...voterOf('w', 3, 'witness'), identity };
  const withWitness = [...pair, witness];
  const poll = { systemIdentifier: '8', timeline: 1, address: '10.0.0.9:5432', inRecovery: false };
  const clusterWith = (observation: object) =>
    statusOf(clusterOf({ w: { state: null, observation } }, { voters: withWitness, nodes: withWitness }));
  const status = clusterWith(poll);
  assert.equal(status.nodes[2]?.role, 'witness');
  assert.equal(status.nodes[2]?.state, 'witness');
  assert.deepEqual(status.warnings, []);
  assert.match(
    clusterWith({ ...poll, timeline: 2 }).warnings.join(),
    /a different server answers at the address of witness w/,
  );
});

test('status and explain warn if the connected server is not a node', () => {
  const removed = { name: 'n4', removedAt: '2026-01-02T03:04:05Z', hasWorker: true, isWritable: false };
  const text =
    /^the connected server, n4, is not a node of this cluster \(removed at 2026-01-02T03:04:05Z\)\. .*Its worker still runs/;
  assert.match(statusOf({ ...clusterOf(), stranger: removed }).warnings[0] ?? '', text);
  assert.match(explained({ ...clusterOf(), stranger: removed }).warnings[0] ?? '', text);
  const never = { name: 'n4', removedAt: null, hasWorker: false, isWritable: false };
  assert.match(
    statusOf({ ...clusterOf(), stranger: never }).warnings.join(),
    /is not a node of this cluster\. It has no vote and is never promoted\. No worker manages it/,
  );
  assert.match(
    statusOf({ ...clusterOf(), stranger: { ...never, isWritable: true } }).warnings[0] ?? '',
    /is not a node of this cluster\. It accepts writes .*: stop it\. It has no vote/,
  );
});

test('a name that application_name has cut off is still recognised', () => {
  const name = 'x'.repeat(60);
  const state = parseState('standby:connected');
  const cut = `pgk ${state.text} ${name}`.slice(0, 63).slice(`pgk ${state.text} `.length);
  assert.ok(isSameNode({ node: cut, state }, name));
  assert.ok(!isSameNode({ node: 'n1', state }, 'n11'));
});

test("the votes needed follow the master's quorum setting, and differing settings get a warning", () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const of = { voters: pair, nodes: pair, syncMembers: ['n2'] };
  const strict = { poll: { keeperSettings: { quorum: 'strict' } } };
  const ofStandby = statusOf(clusterOf({ n2: strict }, of));
  assert.equal(ofStandby.quorum.needed, 1, 'the master has auto');
  assert.match(ofStandby.warnings.join(), /quorum is strict on n2 and auto on n1/);
  assert.equal(statusOf(clusterOf({ n1: strict }, of)).quorum.needed, 2);
  // A witness that has no vote yet ends the rule of survivor, but not the master's tie-break.
  const nodes = [...pair, voterOf('w', 3, 'witness')];
  assert.equal(statusOf(clusterOf({}, { ...of, nodes })).quorum.needed, 1);
  const survivor = { poll: { keeperSettings: { quorum: 'survivor' } } };
  assert.equal(statusOf(clusterOf({ n1: survivor }, { ...of, nodes })).quorum.needed, 2);
});

test('priority 0 on every standby gets a warning while the master runs', () => {
  const never = { observation: { priority: 0 } };
  const { warnings } = statusOf(clusterOf({ n2: never, n3: never }));
  assert.match(warnings.join(), /no node may be promoted: .*: pgkeeper priority n2 100/);
  assert.doesNotMatch(statusOf(clusterOf({ n2: never })).warnings.join(), /may be promoted/);
});

const onTerminal = (cluster: ClusterPoll, width = 80): string =>
  statusLines(statusOf(cluster), width).join('\n');

test('the table in a pipe has the columns of release 0.2.0', () => {
  assert.deepEqual(statusLines(statusOf(clusterOf()))[2]?.split(/ {2,}/), [
    ...['NODE', 'ROLE', 'STATE', 'REACHABLE', 'NEXT', 'SYNC', 'TIMELINE', 'LSN', 'LAG'],
    ...['VOTE HELD BY', 'SINCE'],
  ]);
});

test("a terminal shows addresses, the node that was asked, and PostgreSQL's sync_state", () => {
  const voters = ['host=db1 port=5432 password=secret', 'postgresql://u:secret@[::1]:5433/d', 'host=db3'].map(
    (conninfo, i) => ({ ...voterOf(`n${i + 1}`, i + 1), conninfo }),
  );
  const n1 = { poll: { syncStates: new Map([['n2', 'quorum']]) } };
  const text = onTerminal({ ...clusterOf({ n1 }, { voters, nodes: voters }), asked: 'n2' });
  assert.match(text, /^n1 +db1:5432 +master:connected +- /m);
  assert.match(text, /^n2\* +\[::1\]:5433 +standby:connected +quorum /m);
  assert.match(text, /^n3 +db3 /m);
  assert.match(text, /^next master: n2$/m);
  assert.doesNotMatch(text, /secret|ROLE|REACHABLE/);
});

test('the output fits 80 columns with long names and warnings, and a wide terminal shows every column', () => {
  const voters = [1, 2, 3].map((i) => ({
    ...voterOf(`${'long_name_'.repeat(6)}${i}`, i),
    conninfo: `host=db${i}.production.eu-central.example.com port=5432`,
  }));
  const [master = '', standby = ''] = voters.map(({ name }) => name);
  const of = { voters, nodes: voters, master, syncMembers: [standby] };
  const cluster = clusterOf({ [master]: { failure: gone }, [standby]: { state: null } }, of);
  for (const line of onTerminal(cluster).split('\n')) assert.ok(line.length <= 80, line);
  assert.match(onTerminal(cluster), /^long_\S*…\S*_3 +db3\S*…\S*:5432 /m);
  assert.match(onTerminal(cluster, 250), /^NODE +ADDRESS +STATE +SYNC +TL +LSN +LAG +VOTE FOR +SINCE$/m);
});

test('a terminal does not call a reachable server without a worker unreachable', () => {
  const text = onTerminal(clusterOf({ n2: { state: null } }));
  assert.match(text, /^n2 .* standby \(no worker\) /m);
  assert.doesNotMatch(text, /unreachable/);
});

test('a terminal names no next master if a delayed standby blocks the failover', () => {
  const n2 = { poll: { obstacleFacts: { ...noObstacles, applyDelayMs: 3_600_000 } } };
  const text = onTerminal(clusterOf({ n2 }));
  assert.match(text, /^next master: none /m);
  assert.match(text, /^! failover is blocked: n2 has recovery_min_apply_delay = 1h/m);
});

test('paused replay gets a warning', () => {
  const { warnings } = statusOf(clusterOf({ n3: { observation: { replayPaused: true } } }));
  assert.match(warnings.join(), /^replay on n3 is paused.*SELECT pg_wal_replay_resume\(\);$/);
});

test("the cluster name is the master's, or else another node's, and leaves the table in a pipe as it is", () => {
  const named = (name: string) => ({ poll: { keeperSettings: { cluster_name: name } } });
  const plain = statusOf(clusterOf());
  assert.equal(plain.cluster_name, null);
  assert.equal(statusOf(clusterOf({ n1: { failure: gone }, n3: named('shop') })).cluster_name, 'shop');
  assert.equal(
    statusOf(clusterOf({ n1: named('old'), n2: named('shop') }, { master: 'n2' })).cluster_name,
    'shop',
  );
  const status = { ...plain, cluster_name: 'shop' };
  assert.equal(statusLines(status, 80)[0], 'cluster shop');
  const [first, ...table] = statusLines(plain);
  assert.deepEqual(statusLines(status), [`${first}   cluster shop`, ...table]);
});
