/** What counts as evidence that a WAL sender does not lead to the node whose name it has. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newMaster } from '../../../src/core/election/new-master.js';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import type { Link } from '../../../src/core/model/state.js';
import type { Observation, ReplicationRow } from '../../../src/core/model/types.js';
import { decideSenders, ingestSenders } from '../../../src/core/replication/foreign-senders.js';
import { withoutDisputed } from '../../../src/core/replication/sync-plan.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const slot = 'pgkeeper_node_n2';
const lsn = (position: number) => BigInt(position) as Lsn;
const receiver = { status: 'streaming', host: 'n1', port: 5432, lastMessageAgeMs: 0 };

function sender(pid: number, flushed: number, more: Partial<ReplicationRow> = {}): ReplicationRow {
  const positions = { sentLsn: lsn(flushed), flushLsn: lsn(flushed), replayLsn: null };
  return {
    name: 'n2',
    state: 'streaming',
    priority: 1,
    pid,
    address: `h${pid}`,
    slot,
    ...positions,
    ...more,
  };
}

/** The master n1 with the standby n2. Every poll takes a second. `log` has the reasons and the ended pids. */
function cluster() {
  const keeper = newKeeper(settingsOfN1, 0);
  const registry = rowOf(1, 'n1');
  keeper.registry = registry;
  const n2: Link = { ...newLink('n2', 0), session: 'open', openedAt: 0 };
  keeper.links.set('n2', n2);
  const master = newMaster(keeper, null, undefined);
  keeper.role = master;
  const log: string[] = [];
  const answer = (link: Link, observation: Observation, sentAt = keeper.now) => {
    keeper.now += 1000;
    Object.assign(link, { observation, observedAt: sentAt, busy: null });
    const turn = newTurn();
    const arrived = { command: { kind: 'observe' }, answer: { kind: 'observed', observation } } as const;
    ingestSenders(keeper, turn, master, { voter: link.voter, sentAt, ...arrived });
    n2.busy = null;
    decideSenders(keeper, turn, master);
    log.push(...turn.reasons.map(({ code }) => code).filter((code) => code !== 'slot-freed'));
    for (const effect of turn.effects) if (effect.kind === 'end-wal-sender') log.push(`end ${effect.pid}`);
  };
  const lists = (...replication: readonly ReplicationRow[]) =>
    answer(keeper.own, poll({ inRecovery: false, received: lsn(900), registry, replication }));
  const has = (received: number, more: Partial<Observation> = {}, sentAt = keeper.now) => {
    const standby = { inRecovery: true, received: lsn(received), registry, walReceiver: receiver };
    answer(n2, poll({ ...standby, primaryConninfo: 'host=n1', slotName: slot, ...more }), sentAt);
  };
  lists();
  return { keeper, n2, log, lists, has };
}

test('a node keeps its place if it moves, is slow, or answers a poll that began earlier', () => {
  const { log, lists, has } = cluster();
  lists(sender(1, 100));
  has(100);
  lists(sender(1, 100), sender(2, 200, { slot: null }));
  has(100, {}, 0);
  has(200);
  for (const position of [300, 400, 400]) {
    lists(sender(1, 100), sender(2, position, { slot: null }));
    has(position);
  }
  assert.deepEqual(log, []);
});

test('a restarted node may show less WAL than it had confirmed', () => {
  const { keeper, n2, log, lists, has } = cluster();
  lists(sender(1, 100, { slot: null }));
  n2.openedAt = keeper.now;
  has(50, { walReceiver: null });
  lists(sender(1, 100, { slot: null }));
  assert.deepEqual(log, []);
});

test('a sender that holds the slot of a node without a WAL receiver is ended, whatever its name', () => {
  for (const name of ['n2', 'test']) {
    const { log, lists, has } = cluster();
    lists(sender(1, 100, { name }));
    has(100, { walReceiver: null });
    assert.deepEqual(log, []);
    lists(sender(1, 100, { name }));
    assert.deepEqual(log, ['end 1']);
  }
});

test('it stays if the node uses no slot, follows another server, or may have other WAL', () => {
  const otherWal = [{ timeline: 3 }, { received: lsn(901) }];
  for (const more of [{ slotName: '' }, { primaryConninfo: 'host=other' }, ...otherWal]) {
    const { log, lists, has } = cluster();
    lists(sender(1, 100));
    has(100, { walReceiver: null, ...more });
    lists(sender(1, 100));
    assert.deepEqual(log, [], Object.keys(more).join());
  }
});

test('it stays during a switchover', () => {
  const { keeper, log, lists, has } = cluster();
  const request = { id: 1, kind: 'switchover', target: null, state: 'running', epoch: 1 } as const;
  const registry = rowOf(1, 'n1');
  keeper.registry = { ...registry, nodes: registry.nodes.map((node) => ({ ...node, request })) };
  lists(sender(1, 100));
  has(100, { walReceiver: null });
  lists(sender(1, 100));
  assert.deepEqual(log, []);
});

test('a name counts no longer once it has confirmed WAL that the node lacks, until the node streams', () => {
  const { keeper, log, lists, has } = cluster();
  lists(sender(1, 200, { name: 'N2' }));
  has(100);
  assert.deepEqual(log, ['name-disputed', 'end 1']);
  assert.equal(withoutDisputed(keeper, 'ANY 1 (n2, n3)'), 'ANY 1 (n3)');
  assert.equal(withoutDisputed(keeper, 'ANY 2 (n2, n3)'), 'pgkeeper_hold');
  lists(sender(2, 300));
  assert.equal(keeper.own.observation?.replication[0]?.flushLsn, lsn(100));
  has(300);
  lists(sender(2, 300));
  assert.equal(log.at(-1), 'name-restored');
  assert.equal(withoutDisputed(keeper, 'ANY 1 (n2, n3)'), 'ANY 1 (n2, n3)');
});

test('two senders that both confirm WAL dispute the name, and neither is ended', () => {
  const { log, lists, has } = cluster();
  for (const position of [100, 200, 300]) {
    lists(sender(1, position), sender(2, position, { slot: null }));
    has(position);
  }
  assert.deepEqual(log, ['name-disputed']);
});
