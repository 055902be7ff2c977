/** A standby's copies of the physical slots that users have made on the master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import type { OwnSlotPoll, Slot } from '../../../src/core/replication/slot-plan.js';
import type { UserSlotMemory, UserSlotPlan } from '../../../src/core/replication/user-slot-plan.js';
import { planUserSlots } from '../../../src/core/replication/user-slot-plan.js';

const at = (position: number): Lsn => BigInt(position) as Lsn;
const nothing: UserSlotMemory = { copies: [], foreign: [], asMaster: [] };
const copied: UserSlotMemory = { ...nothing, copies: ['barman'] };
const drop = [{ kind: 'drop', slot: 'barman' }];

function barman(changes: Partial<Slot> = {}): readonly Slot[] {
  return [{ name: 'barman', active: false, lost: false, holdsRows: false, restart: at(100), ...changes }];
}

function plan(
  here: readonly Slot[],
  there: readonly Slot[] | null,
  memory: UserSlotMemory = nothing,
  { isMember = true, ...changes }: Partial<OwnSlotPoll> & { readonly isMember?: boolean } = {},
): UserSlotPlan {
  const poll = { slots: [], streams: new Map(), isBounded: true };
  const own = { nodes: ['n1', 'n2'], master: 'n1', redo: at(100), streamsBy: '', receives: true };
  return planUserSlots(
    { ...poll, ...own, inRecovery: true, userSlots: here, ...changes },
    there === null ? null : { ...poll, inRecovery: false, userSlots: there },
    isMember,
    memory,
  );
}

test('a copy is made, and follows its original forwards only', () => {
  assert.deepEqual(plan([], barman()), { actions: [{ kind: 'make', slot: 'barman' }], memory: copied });
  assert.deepEqual(plan(barman(), barman({ restart: at(200) })), {
    actions: [{ kind: 'advance', slot: 'barman', to: at(200) }],
    memory: copied,
  });
  assert.deepEqual(plan(barman(), barman({ restart: at(50) }), copied).actions, []);
});

test('a copy holds WAL only if its original does', () => {
  const unused = barman({ restart: null });
  assert.deepEqual(plan([], unused).actions, [{ kind: 'make', slot: 'barman', holdsNoWal: true }]);
  assert.deepEqual(plan(unused, unused, copied).actions, []);
  assert.deepEqual(plan(unused, barman(), copied).actions, [
    { kind: 'remake', slot: 'barman', since: 'original' },
  ]);
});

test('a copy that is lost, or that holds back vacuum, is made again', () => {
  const remake = { kind: 'remake', slot: 'barman' };
  assert.deepEqual(plan(barman({ lost: true }), barman(), copied).actions, [{ ...remake, since: 'lost' }]);
  assert.deepEqual(plan(barman({ holdsRows: true }), barman()).actions, [{ ...remake, since: 'holds-rows' }]);
});

test('a copy goes with its original, but not while the master is silent or after a promotion', () => {
  assert.deepEqual(plan(barman(), [], copied), { actions: drop, memory: copied });
  assert.deepEqual(plan(barman(), barman({ lost: true }), copied).actions, drop);
  assert.deepEqual(plan([], [], copied).memory, nothing);
  assert.deepEqual(plan(barman(), null, copied), { actions: [], memory: copied });
  assert.deepEqual(plan(barman(), null, copied, { inRecovery: false, isMember: false }).actions, []);
});

test('there are no copies without a limit on their WAL, or on a server that manages no slots', () => {
  for (const changes of [{ isBounded: false }, { isMember: false }]) {
    assert.deepEqual(plan([], barman(), nothing, changes).actions, []);
    assert.deepEqual(plan(barman(), barman(), copied, changes).actions, drop);
  }
});

test("a slot of the standby's own consumer is neither advanced nor dropped", () => {
  assert.deepEqual(plan(barman(), []), { actions: [], memory: nothing });
  const { memory } = plan(barman({ active: true }), barman());
  assert.deepEqual(plan(barman(), barman({ restart: at(200) }), memory).actions, []);
  assert.deepEqual(plan(barman(), [], memory).actions, []);
});

test("a former master's slot becomes a copy although its consumer came back, and stays if it is the last", () => {
  const { memory } = plan(barman({ active: true }), null, nothing, { inRecovery: false });
  assert.deepEqual(plan(barman({ active: true }), barman(), memory).memory.copies, ['barman']);
  assert.deepEqual(plan(barman(), [], memory).actions, []);
});

test('a slot through which a node streams is not copied', () => {
  assert.deepEqual(plan([], barman({ active: true, consumer: 'n2' })).actions, []);
});
