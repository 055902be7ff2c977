/** What the commands say about replicas, and the options of `join --replica`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { replicaSettingFindings } from '../../../src/check/replicas.js';
import { statusLines } from '../../../src/cli/commands/status/status.js';
import { replicaLimitFindings } from '../../../src/cluster/diagnosis/prerequisites/limits.js';
import { findingsOfServer } from '../../../src/cluster/diagnosis/prerequisites/server.js';
import { replicaTroubles } from '../../../src/cluster/diagnosis/subjects/replicas.js';
import { answered, type ClusterPoll, type ReplicaPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import type { Observation } from '../../../src/core/model/types.js';
import { overviewOf } from '../../../src/daemon/http/dashboard/overview.js';
import { patroniCluster } from '../../../src/daemon/http/patroni-cluster.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { rowsForReplica } from '../../../src/settings/cluster/replica-values.js';
import { unappliedRows } from '../../../src/settings/cluster/set-file.js';
import { delayOf } from '../../../src/setup/join/replica.js';
import { parseState } from '../../../src/text/worker-state.js';
import {
  clusterOf,
  factsOfServer,
  gone,
  goodSettings,
  noObstacles,
  voterOf,
} from '../../support/cluster-polls.js';

interface Changes {
  readonly upstream?: string;
  readonly state?: string | null;
  readonly delayMs?: number;
  readonly observation?: Partial<Observation>;
  readonly isDown?: boolean;
}

function withReplica(changes: Changes = {}, cluster = clusterOf()): ClusterPoll {
  const { upstream = null, state = 'replica:streaming', delayMs = 0 } = changes;
  const standby = answered(cluster.nodes[1]);
  assert.ok(standby);
  const poll: ReplicaPoll['poll'] = changes.isDown
    ? { kind: 'silent', failure: gone }
    : {
        ...standby,
        observation: { ...standby.observation, nodeName: 'r1', ...changes.observation },
        workers: state === null ? [] : [{ node: 'r1', state: parseState(state), silentMs: 10 }],
        obstacleFacts: { ...noObstacles, applyDelayMs: delayMs },
      };
  return { ...cluster, replicas: [{ voter: voterOf('r1', 1), upstream, poll }] };
}

test('a healthy replica changes nothing in the status but `replicas`, and gets a table of its own', () => {
  const [alone, status] = [statusOf(clusterOf()), statusOf(withReplica({ delayMs: 3_600_000 }))];
  assert.deepEqual([status.quorum, status.warnings, status.nodes.length], [alone.quorum, alone.warnings, 3]);
  assert.deepEqual(alone.replicas, []);
  assert.match(statusLines(status).at(-1) ?? '', /^r1 +r1 +replica:streaming +\(master\) +n1 .* 1h$/);
  for (const line of statusLines(status, 60).join('\n').split('\n')) assert.ok(line.length <= 60, line);
});

test('each trouble of a replica is named, and only a promotion is a problem', () => {
  const cases: readonly (readonly [Changes, string, RegExp])[] = [
    [{ isDown: true }, 'warning', /cannot be reached.*del-replica r1/],
    [{ state: null }, 'warning', /no running worker/],
    [{ observation: { walReceiver: null } }, 'warning', /does not stream/],
    [{ observation: { replayPaused: true } }, 'warning', /paused its replay/],
    [{ upstream: 'n2' }, 'warning', /streams from n1, not from its upstream n2/],
    [{ state: 'replica:diverged', delayMs: 1000 }, 'warning', /needs a rewind.*pgkeeper rejoin/],
    [{ observation: { inRecovery: false, walReceiver: null } }, 'problem', /was promoted/],
  ];
  for (const [changes, level, text] of cases) {
    const found = replicaTroubles(withReplica(changes));
    assert.deepEqual(
      found.map((one) => one.level),
      [level],
    );
    assert.match(`${found[0]?.text} ${found[0]?.fix}`, text);
  }
});

test('the dashboard warns of a large replay lag only if the replica has no delay', () => {
  const end = parseLsn('5/0');
  const ahead = { observation: { received: end, replayed: end } };
  const cluster = clusterOf({ n1: ahead, n2: ahead, n3: ahead });
  const observation = { replayed: parseLsn('1/0') };
  const levelWith = (delayMs: number) =>
    overviewOf(withReplica({ delayMs, observation }, cluster)).cluster.members.at(-1)?.level;
  assert.deepEqual([levelWith(0), levelWith(1000)], ['warning', 'ok']);
});

test("/cluster describes a replica with Patroni's tags", () => {
  const { members } = patroniCluster(withReplica({ upstream: 'n1', delayMs: 1000 }), 's') as {
    members: readonly { role: string; tags?: object }[];
  };
  assert.equal(members.at(-1)?.role, 'replica');
  assert.deepEqual(members.at(-1)?.tags, {
    nofailover: true,
    nosync: true,
    noloadbalance: true,
    replicatefrom: 'n1',
  });
});

test('check counts no witness in max_wal_senders', () => {
  const others = ['n2', 'n3', 'n4', 'fifth'];
  const context = { programVersion: '0.1.0', others, registered: true, hasPassword: false };
  const levelWith = (witnesses: number) =>
    findingsOfServer(factsOfServer('n1'), { ...context, witnesses }).find(
      ({ topic }) => topic === 'max_wal_senders',
    )?.level;
  assert.deepEqual([0, 1].map(levelWith), ['warning', 'ok']);
});

test('check counts replicas in max_wal_senders, and accepts higher limits on them', () => {
  const context = { programVersion: '0.1.0', others: ['n2', 'n3'], registered: true, hasPassword: false };
  const levelWith = (replicas: number) =>
    findingsOfServer(factsOfServer('n1'), { ...context, replicas }).find(
      ({ topic }) => topic === 'max_wal_senders',
    )?.level;
  assert.deepEqual([2, 3, 7, 9].map(levelWith), ['ok', 'warning', 'warning', 'problem']);
  const findingsWith = (value: string) =>
    replicaLimitFindings(
      factsOfServer('n1'),
      factsOfServer('r1', { settings: { ...goodSettings, max_connections: { value, source: null } } }),
    ).length;
  assert.deepEqual(['50', '100', '200'].map(findingsWith), [1, 0, 0]);
});

test("a replica turns off what only nodes need, and a node gets the cluster's values back", () => {
  const names = ['hot_standby_feedback', 'sync_replication_slots', 'jit'];
  const rows = names.map((name) => ({ name, value: 'on', setAt: '2026-01-01T00:00:00.000000Z' }));
  const values = (isDelayed: boolean) => rowsForReplica(rows, isDelayed).map(({ value }) => value);
  assert.deepEqual(values(false), ['on', 'off', 'on']);
  assert.deepEqual(values(true), ['off', 'off', 'on']);
  assert.deepEqual(unappliedRows(rows, rowsForReplica(rows, true), ''), rows.slice(0, 2));
  const on = { value: 'on', source: null };
  const warned = (value: string) =>
    replicaSettingFindings(
      factsOfServer('r1', {
        settings: {
          hot_standby_feedback: on,
          sync_replication_slots: on,
          recovery_min_apply_delay: { value, source: null },
        },
      }),
    ).map(({ topic }) => topic);
  assert.deepEqual(warned('0'), ['sync_replication_slots']);
  assert.deepEqual(warned('1h'), ['sync_replication_slots', 'hot_standby_feedback']);
});

test('join validates the options of a replica', () => {
  const base = { from: 'n1', dataDirectory: '/d', name: 'r1', service: false, timeout: '1s' };
  assert.equal(delayOf({ ...base, replica: true, delay: '90' }), '90s');
  assert.equal(delayOf({ ...base, replica: true }), null);
  assert.throws(() => delayOf({ ...base, delay: '1h' }), /add --replica/);
  assert.throws(() => delayOf({ ...base, upstream: 'n2' }), /add --replica/);
  assert.throws(() => delayOf({ ...base, replica: true, upstream: 'R1' }), /itself/);
  for (const delay of ['', 'soon', '-1h', '30d', "1h'"])
    assert.throws(() => delayOf({ ...base, replica: true, delay }), /--delay/);
});
