/** How the findings decide whether a failover would work. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explanationOf, formatLines } from '../../../src/cli/commands/explain.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { missingRightFindings } from '../../../src/cluster/diagnosis/prerequisites/role.js';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { recordIn, type UnreadFact } from '../../../src/cluster/polls/read-failure.js';
import { overviewOf } from '../../../src/daemon/http/dashboard/overview.js';
import { diagnose } from '../../../src/diagnosis/diagnose.js';
import { publishedDiagnosis, troublesWithVerdict } from '../../../src/diagnosis/published.js';
import {
  parseWorkerReport,
  reportComment,
  type WorkerReport,
} from '../../../src/postgres/reports/worker-report.js';
import type { FailoverEffect } from '../../../src/text/failover-effect.js';
import { parseState } from '../../../src/text/worker-state.js';
import { clusterOf, gone, type NodeChanges, voterOf } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

const reporting = (report: Partial<WorkerReport>): NodeChanges => ({
  poll: { logins: parseWorkerReport(reportComment({ failures: [], endDates: [], ...report })) },
});
const refusedBy = (server: string, isRejected = true) =>
  reporting({ failures: [{ server, login: 'replication', error: 'no pg_hba.conf entry', isRejected }] });
const fault = (failover: FailoverEffect, text = 'is broken') => ({
  topic: 'x',
  failover,
  text,
  fix: 'repair it',
});
const lacking = (failover: FailoverEffect) => reporting({ faults: [fault(failover)] });

/** The answer of `health`, which `explain`, the metric and the dashboard must share. */
function answerFor(cluster: ClusterPoll) {
  const health = publishedDiagnosis(diagnose({ cluster }));
  const { canFailOver, nextMaster } = health;
  assert.deepEqual(
    [explained(cluster).can_fail_over, explained(cluster).would_promote],
    [canFailOver, nextMaster],
  );
  const { blockedBy, doubt } = overviewOf(cluster).cluster.takeover;
  assert.equal(doubt === null ? blockedBy.length === 0 : null, canFailOver);
  const level = troublesWithVerdict(diagnose({ cluster })).find(({ code }) => code === 'failover')?.level;
  assert.equal(level, canFailOver === null ? 'warning' : canFailOver ? undefined : 'problem');
  return health;
}

const cases: readonly (readonly [
  string,
  Record<string, NodeChanges>,
  boolean | null,
  string | null,
  RegExp,
])[] = [
  ['a healthy cluster', {}, true, 'n2', /^$/],
  ['standbys that refuse each other', { n2: refusedBy('n3'), n3: refusedBy('n2') }, false, null, /pg_hba/],
  ['one standby that refuses the other', { n3: refusedBy('n2') }, null, 'n3', /gets the last WAL.*pg_hba/],
  ['logins that time out', { n2: refusedBy('n3', false), n3: refusedBy('n2', false) }, null, 'n2', /unknown/],
  ['failed logins of and to the master', { n1: refusedBy('n2'), n2: refusedBy('n1') }, true, 'n2', /^$/],
  ['one standby that cannot be promoted', { n2: lacking('promotion') }, true, 'n3', /^$/],
  [
    'no standby that can be promoted',
    { n2: lacking('promotion'), n3: lacking('promotion') },
    false,
    null,
    /n2: is broken/,
  ],
  ['a needed standby that cannot take part', { n3: lacking('election') }, false, null, /^n3: is broken$/],
  [
    'a needed standby that could not be examined',
    { n3: lacking('maybe-election') },
    null,
    'n2',
    /n3: is broken/,
  ],
  ['one successor that would refuse the clients', { n3: lacking('clients') }, null, 'n2', /n3: is broken/],
  [
    'successors that would all refuse them',
    { n2: lacking('clients'), n3: lacking('clients') },
    false,
    'n2',
    /broken/,
  ],
  ['a harmless fault', { n2: lacking('none') }, true, 'n2', /^$/],
  ['a fault of a newer release', { n2: lacking('new' as FailoverEffect) }, null, 'n2', /broken/],
  [
    'a report that was cut',
    { n2: { poll: { logins: parseWorkerReport('[["fau') } } },
    null,
    'n2',
    /more faults/,
  ],
  [
    'a report that is too long',
    { n2: reporting({ faults: Array(9).fill(fault('none', 'x'.repeat(200))) }) },
    null,
    'n2',
    /more faults/,
  ],
  ['no master', { n1: { failure: gone } }, null, 'n2', /no master is in sight/],
  [
    'elections that keep failing',
    { n1: { failure: gone }, n2: reporting({ electionError: 'why' }) },
    false,
    null,
    /keep failing \(why\)/,
  ],
  [
    'a poll that is rejected',
    { n2: { failure: { kind: 'auth', message: 'role is locked' } } },
    null,
    null,
    /role is locked/,
  ],
];
for (const [name, changes, canFailOver, next, reason] of cases)
  test(`can_fail_over is ${canFailOver} with ${name}`, () => {
    const health = answerFor(clusterOf(changes));
    assert.deepEqual([health.canFailOver, health.nextMaster], [canFailOver, next]);
    assert.match(health.reason ?? '', reason);
  });

test('a fault of a node that the election does not need leaves it true', () => {
  const voters = ['n1', 'n2', 'n3', 'n4', 'n5'].map((name, i) => voterOf(name, i + 1));
  const five = { voters, nodes: voters, syncMembers: ['n2', 'n3', 'n4', 'n5'], syncNeeded: 2, syncWished: 2 };
  for (const effect of ['election', 'maybe-election'] as const)
    assert.equal(answerFor(clusterOf({ n5: lacking(effect) }, five)).canFailOver, true);
});

test('a worker without a session on the other standby makes it unknown, unless it has just started', () => {
  const withAge = (ageMs: number) => {
    const alone = (node: string) => ({
      observation: { birthAgeMs: 600_000 },
      poll: { workers: [{ node, state: parseState('standby:connected'), silentMs: 0, ageMs }] },
    });
    return answerFor(clusterOf({ n2: alone('n2'), n3: alone('n3') }));
  };
  assert.match(withAge(60_000).reason ?? '', /unknown: n2 has no session on n3/);
  assert.equal(withAge(500).canFailOver, true);
});

test('explain names no successor that its own trial has found unfit', () => {
  const refusal = (from: string, to: string) => ({
    from,
    to,
    fromHost: 'h',
    user: 'u',
    reason: 'pg_hba',
    isCertain: true,
  });
  const following = { refusals: [refusal('n2', 'n3'), refusal('n3', 'n2')], unverified: [] };
  const text = formatLines(explanationOf(diagnose({ cluster: clusterOf(), following }))).join(' ');
  assert.match(text, /no node would be promoted/);
  assert.match(text, /n2: not promoted, needs n3/);
});

test('on starved hosts, explain advises more CPU time first, and promises no outage time', () => {
  const n3 = { poll: { overloaded: [{ node: 'n3', state: parseState('standby:connected') }] } };
  const lost = { failure: gone };
  assert.match(
    explained(clusterOf({ n1: lost, n2: lost, n3 })).way_out ?? '',
    /^first give the hosts more CPU time.*\nbring back the missing servers/,
  );
  assert.match(explained(clusterOf({ n1: lost, n2: lost })).way_out ?? '', /^bring back the missing servers/);
  const refused = explained(
    clusterOf({ n1: lost, n2: refusedBy('n3'), n3: { poll: { ...refusedBy('n2').poll, ...n3.poll } } }),
  );
  assert.match(refused.warnings.join(), /too little CPU time/);
  assert.doesNotMatch(refused.way_out ?? assert.fail('no advice'), /CPU/);
  assert.equal(explained(clusterOf({ n1: lost, n3 })).outage, null);
  assert.notEqual(explained(clusterOf({ n1: lost })).outage, null);
});

test('a finding adds no refusal or question to failover', () => {
  const cluster = clusterOf({ n1: { failure: gone }, n2: refusedBy('n3'), n3: refusedBy('n2') });
  const { blockers, needs_acceptance } = predictFailover(cluster, cluster.nodes[1] ?? assert.fail());
  assert.deepEqual([blockers, needs_acceptance], [[], false]);
});

test('a missing right is harmless only if it is listed as such', () => {
  const effectOf = (right: string) =>
    missingRightFindings('n2', { user: 'u', database: 'd', port: 1 }, [right])[0]?.failover;
  assert.equal(effectOf('EXECUTE ON FUNCTION pg_promote(boolean,integer)'), 'promotion');
  assert.equal(effectOf('INSERT ON pgkeeper.lag_samples'), 'none');
  assert.equal(effectOf('EXECUTE ON FUNCTION pg_sleep(double precision)'), 'maybe-election');
});

test('the error of an optional query is kept', () => {
  const unread: UnreadFact[] = [];
  assert.equal(recordIn(unread, 'n1', 'the events', null)(new Error('invalid page')), null);
  assert.deepEqual(unread, [{ node: 'n1', cause: 'unknown', what: 'the events', error: 'invalid page' }]);
});
