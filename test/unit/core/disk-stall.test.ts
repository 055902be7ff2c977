/** When a master whose disk accepts no write is replaced, and when it is left running. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import { failoverTimeMs, type Registry } from '../../../src/core/model/types.js';
import { ingestDiskStall } from '../../../src/core/own-server/disk-stall.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const T = failoverTimeMs(settingsOfN1);
const now = 100_000;
const received = parseLsn('0/100');
const voters = ['n1', 'n2', 'n3'].map((name, seqno) => ({
  name,
  kind: 'node' as const,
  conninfo: `host=${name}`,
  database: 'd',
  seqno,
}));

function stall({
  forMs = T,
  deviceIdle = false,
  walMovedMsAgo = T,
  reachable = ['n2', 'n3'],
  priority = 100,
  row = {} as Partial<Registry>,
}) {
  const sync = { syncMembers: ['n2', 'n3'], syncNeeded: 1, syncWished: 1 };
  const registry = { ...rowOf(1, 'n1'), voters, nodes: voters, ...sync, ...row };
  const keeper = newKeeper(settingsOfN1, now);
  keeper.registry = registry;
  keeper.own.observation = poll({ inRecovery: registry.master !== 'n1', received, registry });
  keeper.walProgress = { position: received, at: now - walMovedMsAgo };
  for (const name of reachable) {
    const observation = poll({ inRecovery: true, received, registry, priority });
    keeper.links.set(name, { ...newLink(name, now), session: 'open', observation });
  }
  const turn = newTurn();
  // The probe repeats the event while the write waits.
  for (let i = 0; i < 2; i++)
    ingestDiskStall(keeper, turn, { kind: 'disk-stalled', path: '/wal', forMs, deviceIdle });
  return {
    stops: turn.effects.filter(({ kind }) => kind === 'retire-server').length,
    action: String(turn.reasons[0]?.details['action'] ?? ''),
    lines: turn.reasons.length,
  };
}

test('a master is stopped, once, when its disk has accepted no write for T', () => {
  assert.equal(stall({}).stops, 1);
  assert.equal(stall({ walMovedMsAgo: 0, deviceIdle: true }).stops, 1);
});

test('a short stall, and a slow disk on which WAL is still written, change nothing', () => {
  for (const outcome of [stall({ forMs: T - 1 }), stall({ walMovedMsAgo: T - 1 })])
    assert.deepEqual(outcome, { stops: 0, action: '', lines: 0 });
});

test('a master that no standby could replace keeps running, and logs that once', () => {
  for (const options of [{ reachable: ['n2'] }, { priority: 0 }, { row: { syncNeeded: 0 } }]) {
    const { stops, action, lines } = stall(options);
    assert.deepEqual([stops, lines], [0, 1]);
    assert.match(action, /no standby could take over/);
  }
});

test('a standby is not stopped', () => {
  const { stops, lines } = stall({ row: { master: 'n2' } });
  assert.deepEqual([stops, lines], [0, 1]);
});
