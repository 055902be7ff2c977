/** When a standby's worker ends a WAL receiver that gets nowhere, and when it must not. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import type { Link } from '../../../src/core/model/state.js';
import type { Observation, Registry, ReplicationRow } from '../../../src/core/model/types.js';
import { endStalledReceiver } from '../../../src/core/replication/stalled-receiver.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const lsn = (position: number) => BigInt(position) as Lsn;

/** How the polls differ from those of a dead connection. */
interface Difference {
  readonly standby?: Partial<Observation>;
  readonly receiverIsIdle?: boolean;
  readonly master?: Partial<Observation>;
  readonly sender?: Partial<ReplicationRow>;
  readonly masterAnswers?: boolean;
  readonly registry?: Registry;
}

/** The seconds at which n1 ends its receiver. Its master is n2, T is 15 s, and both are polled every second. */
function endings(differenceAt: (second: number) => Difference, seconds = 40): readonly number[] {
  const keeper = newKeeper(settingsOfN1, 0);
  const master: Link = { ...newLink('n2', 0), session: 'open' };
  keeper.links.set('n2', master);
  keeper.own.session = 'open';
  return Array.from({ length: seconds }, (_, second) => second).filter((second) => {
    const {
      receiverIsIdle = true,
      masterAnswers = true,
      registry = rowOf(1, 'n2'),
      ...more
    } = differenceAt(second);
    const now = second * 1000;
    Object.assign(keeper, { now, registry });
    const answer = (link: Link, observation: Observation) =>
      Object.assign(link, { observation, observedAt: now, observationDoneAt: now });
    const walReceiver = {
      status: 'streaming',
      host: 'n2',
      port: 5432,
      lastMessageAgeMs: now,
      isIdle: receiverIsIdle,
    };
    answer(
      keeper.own,
      poll({ inRecovery: true, received: lsn(100), registry, walReceiver, ...more.standby }),
    );
    const positions = { sentLsn: lsn(200), writeLsn: lsn(100), flushLsn: lsn(100), replayLsn: null };
    const replication = [
      { name: 'n1', state: 'streaming', priority: 1, pid: 7, isIdle: true, ...positions, ...more.sender },
    ];
    if (masterAnswers)
      answer(master, poll({ inRecovery: false, received: lsn(200), registry, replication, ...more.master }));
    const turn = newTurn();
    endStalledReceiver(keeper, turn, master);
    return turn.effects.some(({ kind }) => kind === 'end-wal-receiver');
  });
}

test('a receiver is ended after T if WAL is lost, confirmations are lost, or its sender is gone', () => {
  for (const difference of [{}, { standby: { received: lsn(200) } }, { master: { replication: [] } }])
    assert.deepEqual(
      endings(() => difference, 20),
      [15],
    );
});

test('T counts from the first WAL after an idle time', () => {
  const idle = { master: { received: lsn(100) }, sender: { sentLsn: lsn(100) } };
  assert.deepEqual(
    endings((second) => (second < 20 ? idle : {})),
    [35],
  );
});

test('the wait doubles until the standby has caught up', () => {
  assert.deepEqual(
    endings(() => ({}), 110),
    [15, 46, 107],
  );
  assert.deepEqual(
    endings((second) => (second === 16 ? { standby: { received: lsn(200) } } : {})),
    [15, 31],
  );
});

const request = { id: 1, kind: 'switchover', target: null, state: 'running', epoch: 1 } as const;
const switchingOver = {
  ...rowOf(1, 'n2'),
  nodes: rowOf(1, 'n2').nodes.map((node) => ({ ...node, request })),
};

const kept: Readonly<Record<string, (second: number) => Difference>> = {
  'the link is slow': (second) => ({ sender: { writeLsn: lsn(Math.floor(second / 10)) } }),
  "the standby's disk is slow": (second) => ({ receiverIsIdle: second % 10 !== 0 }),
  "the master's disk is slow": () => ({ sender: { isIdle: false } }),
  'replay lags': () => ({ standby: { replayed: lsn(50) } }),
  'replay is paused': () => ({ standby: { replayHeldUp: true } }),
  'the master does not answer': (second) => ({ masterAnswers: second < 10 }),
  'an election has re-pointed the standby': () => ({ standby: { ballot: 2 } }),
  'a switchover is under way': () => ({ registry: switchingOver }),
  'the master is being stopped': () => ({ master: { stopping: ['n2'] } }),
  'the standby is being stopped': () => ({ standby: { stopping: ['n1'] } }),
  'the master has another history': () => ({ master: { timeline: 3 } }),
  'the master has started since its last message': (second) => ({
    master: { replication: [], birthAgeMs: second * 1000 - 500 },
  }),
};

for (const [name, differenceAt] of Object.entries(kept))
  test(`the receiver stays if ${name}`, () => assert.deepEqual(endings(differenceAt), []));
