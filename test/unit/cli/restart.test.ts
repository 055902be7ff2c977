/** The order of `pgkeeper restart`, and the conditions under which a node may go down. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  commitsWaitFor,
  majorityProblem,
  recoveryProblem,
} from '../../../src/cluster/diagnosis/moves/readiness.js';
import { type NodeFacts, restartOrder } from '../../../src/cluster/requests/restart/order.js';
import { stepProblem } from '../../../src/cluster/requests/restart/step-problem.js';
import { restartRefusal } from '../../../src/daemon/jobs/restart-service.js';
import { clusterOf, gone, voterOf } from '../../support/cluster-polls.js';

const usual = { max_connections: 100, max_wal_senders: 10 };
const raised = { next: { ...usual, max_connections: 200 } };
const lowered = { next: { ...usual, max_connections: 50 } };
const unselected = { isSelected: false };

/** The order for the master n1 and its standbys n2, n3 and so on. */
function orderOf(first: Partial<NodeFacts>, ...others: readonly Partial<NodeFacts>[]): string {
  const node = (changes: Partial<NodeFacts>, i: number): NodeFacts => ({
    ...{ name: `n${i + 2}`, isSelected: true, isCandidate: true, now: usual, next: usual },
    ...changes,
  });
  return restartOrder(node(first, -1), others.map(node))
    .map((step) => {
      if (step.action === 'switchover') return `${step.node}>${step.target}`;
      return step.action === 'restart-master' ? `${step.node} in place` : step.node;
    })
    .join(', ');
}

test('with unchanged or raised limits, the standbys restart before a switchover', () => {
  assert.equal(orderOf({}, {}, {}), 'n2, n3, n1>n2');
  assert.equal(orderOf(raised, raised, raised), 'n2, n3, n1>n2');
});

test('with a lowered limit, the master restarts in place before the standbys that lower it', () => {
  assert.equal(orderOf(lowered, lowered, lowered), 'n1 in place, n2, n3');
  assert.equal(orderOf(lowered, lowered, {}), 'n3, n1 in place, n2');
});

test('an interrupted change of a limit can be continued', () => {
  const [high, low] = [raised, lowered].map(({ next }) => ({ ...unselected, now: next, next }));
  assert.equal(orderOf(raised, high ?? {}, raised), 'n3, n1>n2');
  assert.equal(orderOf(low ?? {}, low ?? {}, lowered), 'n3');
});

test('a single node can be selected', () => {
  assert.equal(orderOf(unselected, unselected, raised), 'n3');
  assert.equal(orderOf({}, unselected, unselected), 'n1>n2');
});

test('the switchover goes to a candidate that the old master can follow', () => {
  assert.equal(orderOf({}, { isCandidate: false }, {}), 'n2, n3, n1>n3');
  assert.equal(orderOf({}, raised, {}), 'n2, n3, n1>n3');
});

test('without such a candidate, the master restarts in place', () => {
  assert.equal(orderOf({}), 'n1 in place');
  assert.equal(orderOf({}, { isCandidate: false }), 'n2, n1 in place');
  assert.equal(orderOf({}, raised), 'n2, n1 in place');
});

test('a restart that would leave a standby below its master is refused', () => {
  assert.throws(() => orderOf(raised, raised, {}), /would be 100 on n3 and 200 on the master n1/);
  assert.throws(() => orderOf(raised, { ...raised, ...unselected }), /100 on n2 and 200 on the master/);
  assert.throws(() => orderOf({ ...lowered, ...unselected }, lowered), /50 on n2 and 100 on the master/);
});

test('raising one limit while lowering another is refused, unless there is no standby', () => {
  const both = { next: { max_connections: 50, max_wal_senders: 20 } };
  assert.throws(() => orderOf(both, both), /max_wal_senders is raised and max_connections is lowered/);
  assert.equal(orderOf(both), 'n1 in place');
});

test('a node may go down only if the other votes are a majority', () => {
  assert.equal(majorityProblem(clusterOf(), 'n2'), null);
  for (const n3 of [{ failure: gone }, { poll: { voteHolder: null } }])
    assert.match(majorityProblem(clusterOf({ n3 }), 'n2') ?? '', /1 of 3 votes.*lacks the vote of n3/);
});

test('two nodes may restart with quorum = auto or with a witness, and one node always', () => {
  const of = (...voters: ReturnType<typeof voterOf>[]) => ({ voters, nodes: voters, syncMembers: ['n2'] });
  const [n1, n2, witness] = [voterOf('n1', 1), voterOf('n2', 2), voterOf('w', 3, 'witness')];
  const strict = { n1: { poll: { keeperSettings: { quorum: 'strict' } } } };
  assert.equal(majorityProblem(clusterOf({}, of(n1, n2)), 'n2'), null);
  assert.match(majorityProblem(clusterOf(strict, of(n1, n2)), 'n2') ?? '', /add a witness/);
  assert.equal(majorityProblem(clusterOf(strict, of(n1, n2, witness)), 'n2'), null);
  assert.equal(majorityProblem(clusterOf(strict, of(n1)), 'n1'), null);
  assert.equal(commitsWaitFor(clusterOf({}, of(n1, n2)), 'n2'), true);
  assert.equal(commitsWaitFor(clusterOf(), 'n2'), false);
});

test('a step does not begin under another master, or on a node without a worker', () => {
  const step = { action: 'restart-standby', node: 'n2' } as const;
  assert.equal(stepProblem(clusterOf(), 'n1', step), null);
  assert.equal(stepProblem(clusterOf(), 'n3', step), 'the master is n1 now, not n3');
  assert.equal(stepProblem(clusterOf({ n2: { state: null } }), 'n1', step), 'no worker runs on n2');
});

test('a step ends when the node votes again; a node that was down before is not awaited', () => {
  const voteless = clusterOf({ n2: { poll: { voteHolder: null } } });
  assert.match(recoveryProblem(clusterOf(), voteless, 'n1') ?? '', /n2 does not vote yet/);
  const justStarted = clusterOf({ n2: { observation: { birthAgeMs: 300 } } });
  assert.match(recoveryProblem(clusterOf(), justStarted, 'n1') ?? '', /n2 does not vote yet/);
  assert.match(majorityProblem(justStarted, 'n3') ?? '', /lacks the vote of n2/);
  const withoutN3 = clusterOf({ n3: { failure: gone } });
  assert.equal(recoveryProblem(clusterOf(), withoutN3, 'n1'), 'n3 does not answer');
  assert.equal(recoveryProblem(withoutN3, withoutN3, 'n1'), null);
});

test('a worker refuses a restart if its role has changed, or during a switchover', () => {
  const view = (state: string, masterLeaves = false) => ({
    state,
    nodes: 3,
    hasRole: true,
    isClaiming: false,
    masterLeaves,
  });
  assert.equal(restartRefusal('standby', view('standby:connected')), null);
  assert.equal(restartRefusal('master', view('master:connected')), null);
  for (const state of ['master:connected', 'standby:suspecting', 'maintenance'])
    assert.equal(restartRefusal('standby', view(state)), `its state is ${state} now`);
  assert.equal(restartRefusal('standby', view('standby:connected', true)), 'a switchover is under way');
});
