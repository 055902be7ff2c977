/** What the commands and a stopping master conclude from the workers' reports about their hosts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { handoverTarget } from '../../../src/cluster/diagnosis/moves/handover.js';
import { restartProblem } from '../../../src/cluster/diagnosis/moves/readiness.js';
import { hostFindings } from '../../../src/cluster/diagnosis/subjects/hosts.js';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { restartOrder } from '../../../src/cluster/requests/restart/order.js';
import { watchdogTimeMs } from '../../../src/daemon/watchdog-time.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { formatHostNotice, type HostCondition } from '../../../src/postgres/reports/host-notices.js';
import { clusterOf, registry } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

const shows = (condition: HostCondition, node: string) => ({
  poll: { hostNotices: [formatHostNotice(condition, node)] },
});
const factsOf = (cluster: ClusterPoll) => ({ cluster, logical: null, lostRules: new Map() });

test('status, check and explain name a replaced program, as a warning', () => {
  const cluster = clusterOf({ n2: shows('replaced', 'n2') });
  const status = statusOf(cluster);
  assert.deepEqual(
    status.nodes.map((node) => node.host_conditions),
    [[], ['replaced'], []],
  );
  for (const warnings of [status.warnings, explained(cluster).warnings])
    assert.match(
      warnings.join('\n'),
      /n2 runs a PostgreSQL program that was replaced on disk.*restart --pending/,
    );
  assert.deepEqual(
    hostFindings(cluster).map(({ level, node }) => [level, node]),
    [['warning', 'n2']],
  );
});

test('a stopped unit is known from the other nodes', () => {
  const failure = { kind: 'refused', message: 'refused' } as const;
  const cluster = clusterOf({ n1: shows('stopped', 'n3'), n3: { failure } });
  assert.match(
    statusOf(cluster).warnings.join('\n'),
    /root or the package manager has stopped the unit of n3/,
  );
});

test('a standby with a replaced program is restarted even if it does not stream', () => {
  const n1 = { observation: { replication: [] } };
  assert.equal(restartProblem(clusterOf({ n1 }), 'n2'), 'n2 does not stream from n1');
  const n2 = { poll: { streamingError: 'no slot' } };
  assert.equal(restartProblem(clusterOf({ n1, n2 }), 'n2'), 'n2 does not stream from n1: no slot');
  assert.equal(restartProblem(clusterOf({ n1, n2: shows('replaced', 'n2') }), 'n2'), null);
});

test('a master without PL/pgSQL restarts in place, after its standbys', () => {
  const node = (name: string) => ({ name, isSelected: true, isCandidate: true, now: {}, next: {} });
  const steps = restartOrder({ ...node('n1'), lacksPlpgsql: true }, [node('n2')]);
  assert.deepEqual(
    steps.map(({ action }) => action),
    ['restart-standby', 'restart-master'],
  );
});

test('the handover goes to the best node that runs its installed program', () => {
  assert.deepEqual(handoverTarget(factsOf(clusterOf()), 'n1'), { target: 'n2' });
  assert.deepEqual(handoverTarget(factsOf(clusterOf({ n2: shows('replaced', 'n2') })), 'n1'), {
    target: 'n3',
  });
});

test('among equal nodes, the handover goes to the one that started last', () => {
  const n3 = { observation: { birthAgeMs: 60_000 } };
  assert.deepEqual(handoverTarget(factsOf(clusterOf({ n3 })), 'n1'), { target: 'n3' });
  const n2 = { observation: { priority: 200 } };
  assert.deepEqual(handoverTarget(factsOf(clusterOf({ n2, n3 })), 'n1'), { target: 'n2' });
});

test('the handover avoids a node that a proxy does not reach, but still happens if no other is left', () => {
  const targetWith = (...names: readonly string[]) => {
    const unreached = names.map((node) => ({ node, cause: 'listener', proxies: 'p' }) as const);
    const n1 = { poll: { logins: { failures: [], endDates: [], unreached } } };
    return handoverTarget(factsOf(clusterOf({ n1, n3: { observation: { birthAgeMs: 60_000 } } })), 'n1')
      .target;
  };
  assert.deepEqual([targetWith(), targetWith('n3'), targetWith('n2', 'n3')], ['n3', 'n2', 'n3']);
});

test('there is no handover in a pause, or if the majority would stop too', () => {
  assert.deepEqual(
    handoverTarget(
      factsOf(clusterOf({}, { nodes: registry.nodes.map((node) => ({ ...node, pause: 'on' })) })),
      'n1',
    ),
    {
      target: null,
      why: 'the cluster is paused',
    },
  );
  assert.deepEqual(handoverTarget(factsOf(clusterOf({ n3: shows('stopping', 'n3') })), 'n1'), {
    target: null,
    why: 'only 1 of the 2 needed voters would keep running',
  });
});

test('the watchdog time follows lease_ttl, unless the operator has chosen one', () => {
  assert.equal(watchdogTimeMs(5000, 3000, true), 1500);
  assert.equal(watchdogTimeMs(5000, 600, true), 1000);
  assert.equal(watchdogTimeMs(5000, 3000, false), 5000);
  assert.equal(watchdogTimeMs(5000, 40_000, false), 20_000);
  assert.equal(watchdogTimeMs(8000, 3000, true), 8000);
});

test('with a permit, the watchdog waits 15 s, and leaves the next worker half of worker_grace', () => {
  assert.equal(watchdogTimeMs(5000, 3000, true, 60_000), 15_000);
  assert.equal(watchdogTimeMs(5000, 3000, true, 10_000), 5000);
  assert.equal(watchdogTimeMs(5000, 40_000, true, 60_000), 20_000);
  assert.equal(watchdogTimeMs(8000, 3000, true, 60_000), 8000);
});
