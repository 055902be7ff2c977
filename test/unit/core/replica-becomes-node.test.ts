/** After `pgkeeper take-over`, a worker may learn the new cluster state from another server before its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { ownLink } from '../../../src/core/links/links.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { decideReplica } from '../../../src/core/roles/replica.js';
import { decideStarting } from '../../../src/core/roles/starting.js';
import { takenOver } from '../../../src/postgres/voting/take-over.js';
import { defaultSettings, poll, rowOf } from '../../support/core-state.js';

test('a replica that became a node polls its server again before it chooses a role', () => {
  const nodesOnly = rowOf(3, 'n1');
  const replicas = [{ name: 'r1', conninfo: 'host=r1', seqno: 5, upstream: null }];
  const before = { ...nodesOnly, nodes: nodesOnly.nodes.map((node) => ({ ...node, replicas })) };
  const k = newKeeper({ ...defaultSettings, name: 'r1', seed: 1 }, 0);
  k.registry = before;
  const observation = poll({ inRecovery: false, received: parseLsn('0/5000000'), registry: before });
  Object.assign(ownLink(k), { session: 'open', observation, observedAt: 0 });
  decideStarting(k, newTurn());
  assert.ok(k.role.kind === 'replica');

  k.registry = takenOver(before, 'r1', 1_000_003);
  const turn = newTurn();
  decideReplica(k, turn, k.role);
  decideStarting(k, turn);
  assert.equal(k.role.kind, 'starting', 'in the old poll, this server is not the voter r1');
  assert.equal(ownLink(k).busy?.command.kind, 'observe');
});
