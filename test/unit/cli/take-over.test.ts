/** When a replica may take over, and the cluster state that it then writes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Inspection } from '../../../src/cli/commands/take-over/inspect.js';
import { formatLines, predictTakeOver } from '../../../src/cli/commands/take-over/prediction.js';
import { answered, type NodePoll } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { replicasOf } from '../../../src/core/model/replicas.js';
import type { Observation, Voter } from '../../../src/core/model/types.js';
import type { FailureKind } from '../../../src/postgres/client/failure.js';
import { takenOver } from '../../../src/postgres/voting/take-over.js';
import { clusterOf, gone, registry, voterOf } from '../../support/cluster-polls.js';

const standby = answered(clusterOf().nodes[1]);
assert.ok(standby);

const up = (name: string, changes: Partial<Observation> = {}, kind: Voter['kind'] = 'node'): NodePoll => ({
  voter: voterOf(name, 9, kind),
  poll: {
    ...standby,
    observation: { ...standby.observation, walReceiver: null, startedAt: name === 'r1' ? 1 : 2, ...changes },
  },
});

const down = (name: string, kind: FailureKind = 'timeout'): NodePoll => ({
  voter: voterOf(name, 9),
  poll: { kind: 'silent', failure: { ...gone, kind } },
});

/** r1 is the connected server. */
function inspection(
  voters: readonly NodePoll[],
  others: readonly NodePoll[] = [],
  changes: Partial<Observation> = {},
): Inspection {
  const self = up('r1', changes);
  const own = answered(self);
  assert.ok(own);
  return { own, registry, voters, replicas: [self, ...others] };
}

const stream = (lastMessageAgeMs: number) => ({
  walReceiver: { status: 'streaming', host: 'n1', port: 5432, lastMessageAgeMs },
});
const lost = [down('n1')];

test('any sign of a living node, and an unfit replica, refuse the take-over', () => {
  const cases: readonly (readonly [Inspection, RegExp])[] = [
    [inspection([up('n1', { inRecovery: false })]), /n1 answers as master/],
    [inspection([...lost, up('n2')]), /n2 is still running/],
    [inspection([down('n1', 'auth')]), /n1 is running and may be the master/],
    [inspection([down('n1', 'starting-up')]), /n1 is running and may be the master/],
    [inspection([down('n1', 'local')]), /n1 could not be asked/],
    [
      inspection([...lost, up('w', { systemIdentifier: '8', inRecovery: false }, 'witness')]),
      /n1 holds the vote of the witness w/,
    ],
    [inspection(lost, [up('r2', stream(5000))]), /r2 still streams from node n1/],
    [inspection(lost, [up('r2', { inRecovery: false })]), /r2 has been promoted/],
    [inspection(lost, [], { isDelayed: true }), /r1 is a delayed replica/],
    [inspection(lost, [], { fenced: true }), /r1 is fenced/],
    [{ ...inspection(lost), replicas: [up('r1', { startedAt: 5 })] }, /not a registered replica/],
  ];
  for (const [seen, message] of cases) assert.throws(() => predictTakeOver(seen), { message, exitCode: 4 });
});

test("a silent stream and another cluster at a node's address are no obstacle", () => {
  const foreign = up('n2', { systemIdentifier: '8', inRecovery: false });
  assert.deepEqual(predictTakeOver(inspection([...lost, foreign], [], stream(61_000))).removed, ['n1', 'n2']);
});

test('the operator is told that free votes prove nothing', () => {
  assert.match(formatLines(predictTakeOver(inspection(lost))).join(), /Free votes do not prove/);
});

test('replicas with more WAL are named, the best first', () => {
  const at = (lsn: string) => ({ received: parseLsn(lsn) });
  const others = [up('r2', at('0/6000000')), up('r3', at('0/7000000')), up('r4'), down('r5')];
  const { ahead, unreachable } = predictTakeOver(inspection(lost, others));
  assert.deepEqual({ ahead, unreachable }, { ahead: ['r3', 'r2'], unreachable: ['r5'] });
});

test('the replica becomes the only node, and replicas of a lost node go to the master', () => {
  const replicas = ['n2', 'r1', 'n3', 'r3'].map((upstream, i) => ({
    name: `r${i + 1}`,
    conninfo: 'host=r',
    upstream,
    seqno: i + 4,
  }));
  const after = takenOver({ ...registry, nodes: [{ ...voterOf('n1', 1), pause: 'on', replicas }] }, 'r1', 99);
  assert.deepEqual(after.voters, [{ ...voterOf('r1', 4), conninfo: 'host=r' }]);
  assert.deepEqual(
    after.nodes.map(({ name, pause }) => [name, pause]),
    [['r1', undefined]],
  );
  assert.deepEqual(
    replicasOf(after).map(({ upstream }) => upstream),
    ['r1', null, 'r3'],
  );
});
