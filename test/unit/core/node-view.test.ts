/** What a node offers to clients, from the core's state. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ingestFreshness } from '../../../src/core/detection/cut-off.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import type { Master } from '../../../src/core/model/master-state.js';
import type { Keeper } from '../../../src/core/model/state.js';
import { holdNames } from '../../../src/core/model/types.js';
import { nodeView } from '../../../src/core/node-view.js';
import { startSyncChange } from '../../../src/core/replication/sync-change.js';
import { syncStateOf } from '../../../src/core/replication/sync-plan.js';
import { gone, registry } from '../../support/cluster-polls.js';
import { keeperOf, stepAt } from '../../support/node-views.js';

const held = { n1: { observation: { names: holdNames } } };

function isPrimary(k: Keeper, laterMs = 0): boolean {
  return nodeView(k, stepAt + laterMs).isPrimary;
}

function masterOf({ role }: Keeper): Master {
  assert.ok(role.kind === 'master');
  return role;
}

/** Starts a change of the synchronous set, and shows its commit hold on the local server. */
function changeUnderHold(k: Keeper): void {
  startSyncChange(k, newTurn(), masterOf(k), { path: 'under-hold', target: syncStateOf(registry) });
  k.own.observation = k.own.observation && { ...k.own.observation, names: holdNames };
}

test('a master is primary until its lease ends, also if it takes no further step', () => {
  const k = keeperOf('n1');
  assert.equal(nodeView(k, stepAt).leaseLeftMs, 9500);
  assert.deepEqual([isPrimary(k), isPrimary(k, 9499), isPrimary(k, 9500)], [true, true, false]);
});

test('a master whose commit gate stays closed is not primary', () => {
  const k = keeperOf('n1', { n1: { observation: { gate: { state: 'closed', run: '1' } } } });
  Object.assign(masterOf(k), { since: k.own.observedAt });
  assert.equal(isPrimary(k), true);
  Object.assign(masterOf(k), { since: k.own.observedAt - 1000 });
  assert.equal(isPrimary(k), false);
});

test('a master needs a majority of the votes, and a session on its server', () => {
  assert.equal(isPrimary(keeperOf('n1', { n2: { failure: gone } })), true);
  assert.equal(isPrimary(keeperOf('n1', { n2: { failure: gone }, n3: { failure: gone } })), false);
  assert.equal(isPrimary(keeperOf('n1', { n1: { failure: gone } })), false);
  assert.equal(isPrimary(keeperOf('n1', { n1: { observation: { inRecovery: true } } })), false);
});

test('votes that were regained after a lapse in a pause do not make a primary', () => {
  const k = keeperOf('n1');
  masterOf(k).lapsedAt = stepAt - 1;
  assert.equal(isPrimary(k), false);
});

test('a master stays primary through the hold of a sync change, also one that is abandoned', () => {
  const k = keeperOf('n1');
  changeUnderHold(k);
  assert.deepEqual([isPrimary(k), isPrimary(k, 2999)], [true, true]);
  masterOf(k).change = null;
  assert.deepEqual([isPrimary(k, 3100), isPrimary(k, 5000)], [true, false]);
});

test('any other commit hold ends the primary role, and a sync change does not bring it back', () => {
  const k = keeperOf('n1', held);
  assert.equal(isPrimary(k), false);
  changeUnderHold(k);
  assert.equal(isPrimary(k), false);
});

test('with sync off, a hold that was polled before the election ended does not count', () => {
  const k = keeperOf('n1', held, { syncWished: 0, syncNeeded: 0 });
  assert.equal(isPrimary(k), false);
  k.own.observedAt = masterOf(k).since - 1;
  assert.equal(isPrimary(k), true);
});

test('a standby is a replica without a master too, but not while fenced or in maintenance', () => {
  const isReplica = (k: Keeper) => nodeView(k, stepAt).isReplica;
  const nodes = registry.nodes.map((node) => ({ ...node, maintenance: node.name === 'n2' }));
  assert.equal(isReplica(keeperOf('n2')), true);
  assert.equal(isReplica(keeperOf('n2', { n1: { failure: gone } })), true);
  assert.equal(isReplica(keeperOf('n2', { n2: { observation: { fenced: true } } })), false);
  assert.equal(isReplica(keeperOf('n2', {}, { nodes })), false);
  assert.equal(isReplica(keeperOf('n1')), false);
});

/** Whether n2 is offered, long after its last WAL, when it has just polled the servers that answer. */
function isOffered(k: Keeper): boolean {
  k.freshness.walAt = 0;
  for (const { voter, observation } of [...k.links.values(), ...k.links.values()]) {
    if (observation === null) continue;
    const answer = { kind: 'observed', observation } as const;
    ingestFreshness(k, { voter, answer, command: { kind: 'observe' }, sentAt: stepAt });
  }
  return nodeView(k, stepAt).isReplica;
}

test('a standby without new WAL is offered only if it has all WAL, or no other node can be master', () => {
  const alone = { observation: { walReceiver: null, workers: [] } };
  const lost = { failure: gone };
  const ahead = { observation: { received: parseLsn('FF/0') } };
  const workers = [{ name: 'n1', silentMs: 0, fenced: false }];
  const votesForMaster = { observation: { walReceiver: null, workers } };
  assert.equal(isOffered(keeperOf('n2', { n2: alone })), true);
  assert.equal(isOffered(keeperOf('n2', { n1: ahead, n2: alone })), false);
  assert.equal(isOffered(keeperOf('n2', { n1: lost, n2: alone, n3: alone })), true);
  assert.equal(isOffered(keeperOf('n2', { n1: lost, n2: alone, n3: votesForMaster })), false);
  assert.equal(isOffered(keeperOf('n2', { n1: lost, n2: alone, n3: lost })), false);
  const pair = { nodes: registry.nodes.slice(0, 2), voters: registry.voters.slice(0, 2) };
  const ofTwo = keeperOf('n2', { n1: lost, n2: alone }, pair);
  assert.equal(isOffered(ofTwo), false);
  ofTwo.settings = { ...ofTwo.settings, quorum: 'strict' };
  assert.equal(isOffered(ofTwo), true);
});

test('a worker that has just woken does not have the readers disconnected', () => {
  const k = keeperOf('n2', { n1: { failure: gone }, n3: { failure: gone } });
  k.freshness.walAt = 0;
  k.awakeSince = 0;
  assert.equal(nodeView(k, stepAt).isCutOff, true);
  k.awakeSince = stepAt - 1;
  assert.equal(nodeView(k, stepAt).isCutOff, false);
});

test('a standby is synchronous only if commits wait for it', () => {
  const syncOf = (...of: Parameters<typeof keeperOf>) => nodeView(keeperOf(...of), stepAt).sync;
  assert.equal(syncOf('n3'), 'quorum');
  assert.equal(syncOf('n3', {}, { syncNeeded: 0 }), null);
  assert.equal(syncOf('n3', {}, { syncMembers: ['n2'] }), null);
  assert.equal(syncOf('n3', { n1: { failure: gone } }), null);
  const first = { syncWish: 'FIRST 1 (n3, n2)' };
  const row = { state: 'streaming', sentLsn: null, flushLsn: null, replayLsn: null };
  const replication = ['n2', 'n3'].map((name, i) => ({ ...row, name, priority: 2 - i }));
  assert.equal(syncOf('n3', { n1: { observation: { replication } } }, first), 'priority');
  assert.equal(syncOf('n2', { n1: { observation: { replication } } }, first), null);
  assert.equal(
    syncOf('n2', { n1: { observation: { replication: replication.slice(0, 1) } } }, first),
    'priority',
  );
});

test("lag is measured against the master's last known position", () => {
  const ahead = { n1: { observation: { received: parseLsn('0/5000400') } } };
  assert.equal(nodeView(keeperOf('n2', ahead), stepAt).lagBytes, 1024);
  assert.equal(nodeView(keeperOf('n2', { n1: { failure: gone } }), stepAt).lagBytes, null);
  assert.equal(nodeView(keeperOf('n1'), stepAt).lagBytes, null);
});

test('a view holds no conninfo', () => {
  const text = JSON.stringify(nodeView(keeperOf('n2'), stepAt), (_, value) =>
    typeof value === 'bigint' ? String(value) : value,
  );
  assert.doesNotMatch(text, /host=/);
});
