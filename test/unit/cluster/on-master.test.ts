/** From which standbys a command goes to the master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answered } from '../../../src/cluster/polls/cluster-poll.js';
import { refuseUnregistered } from '../../../src/cluster/polls/on-master.js';
import { exitCodes } from '../../../src/terminal/exit-codes.js';
import { clusterOf } from '../../support/cluster-polls.js';

test('a registered standby goes to the master, and a restored copy of it does not', () => {
  const cluster = clusterOf({ n2: { observation: { startedAt: 2222 } } });
  const n2 = answered(cluster.nodes.find(({ voter }) => voter.name === 'n2'));
  assert.ok(n2 !== null);
  refuseUnregistered(cluster, n2, 'del-node');
  const copy = { ...n2, observation: { ...n2.observation, startedAt: 3333 } };
  assert.throws(() => refuseUnregistered(cluster, copy, 'del-node'), {
    exitCode: exitCodes.refused,
    message: /run this on the master, which is "n1"/,
  });
});
