/** The names of pgkeeper's replication slots, and the slot changes planned for one server. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { isManagedSlot, slotNameOf } from '../../../src/core/formats/slot-names.js';
import {
  type OwnSlotPoll,
  planSlots,
  type Slot,
  type SlotPoll,
} from '../../../src/core/replication/slot-plan.js';

const lsn = (value: number) => BigInt(value) as Lsn;

test('a node’s slot is named after the node, in lower case', () => {
  assert.equal(slotNameOf('n1'), 'pgkeeper_node_n1');
  assert.equal(slotNameOf('Berlin_2'), 'pgkeeper_node_berlin_2');
  assert.ok(isManagedSlot(slotNameOf('n1')));
  assert.ok(!isManagedSlot('for_clone'));
  assert.ok(!isManagedSlot('pgkeeper_copy_17'));
});

test('any other node name maps to a valid, unique and stable slot name', () => {
  const longest = 'x'.repeat(63);
  const odd = [
    'db-1',
    'db.1',
    'db 1',
    'db_1',
    `${longest.slice(1)}y`,
    longest,
    'x'.repeat(49),
    'x'.repeat(50),
    '-',
    '--',
    "o'n",
  ];
  const slots = odd.map(slotNameOf);
  for (const slot of slots) assert.match(slot, /^[a-z0-9_]{1,63}$/);
  assert.equal(new Set(slots).size, odd.length);
  assert.equal(slotNameOf('db_1'), 'pgkeeper_node_db_1');
  assert.equal(slotNameOf('x'.repeat(49)).length, 63);
  assert.match(slotNameOf('db-1'), /^pgkeeper_node_db_1_[0-9a-f]{8}$/);
  assert.equal(slotNameOf('DB-1'), slotNameOf('db-1'));
});

function slot(node: string, changes: Partial<Slot> = {}): Slot {
  return {
    name: slotNameOf(node),
    active: false,
    lost: false,
    holdsRows: false,
    restart: lsn(100),
    ...changes,
  };
}

function standby(changes: Partial<OwnSlotPoll> = {}): OwnSlotPoll {
  return {
    inRecovery: true,
    slots: [slot('n1'), slot('n3')],
    streams: new Map(),
    nodes: ['n1', 'n2', 'n3'],
    master: 'n1',
    redo: lsn(100),
    streamsBy: slotNameOf('n2'),
    receives: true,
    ...changes,
  };
}

function master(changes: Partial<SlotPoll> = {}): SlotPoll {
  return {
    inRecovery: false,
    slots: [slot('n2', { active: true }), slot('n3')],
    streams: new Map([['n2', lsn(200)]]),
    ...changes,
  };
}

const onStandby = (
  own: Partial<OwnSlotPoll> = {},
  there: Partial<SlotPoll> | null = {},
  manages = true,
  isEverywhere = true,
  isLeftAlone = false,
) =>
  planSlots(standby(own), there === null ? null : master(there), {
    name: 'n2',
    manages,
    isEverywhere,
    isLeftAlone,
  });

const onMaster = (own: Partial<OwnSlotPoll>, manages = true) =>
  planSlots(
    standby({ inRecovery: false, slots: [slot('n2'), slot('n3')], streamsBy: '', receives: false, ...own }),
    null,
    { name: 'n1', manages, isEverywhere: true, isLeftAlone: false },
  );

test('correct slots need no change', () => {
  assert.deepEqual(onStandby(), []);
  assert.deepEqual(onMaster({}), []);
});

test('a missing slot is created, and a lost one is recreated unless it is active', () => {
  assert.deepEqual(onMaster({ slots: [slot('n3')] }), [{ kind: 'make', slot: slotNameOf('n2') }]);
  assert.deepEqual(onStandby({ slots: [] }, null), [
    { kind: 'make', slot: slotNameOf('n1') },
    { kind: 'make', slot: slotNameOf('n3') },
  ]);
  assert.deepEqual(onMaster({ slots: [slot('n2'), slot('n3', { lost: true, restart: null })] }), [
    { kind: 'remake', slot: slotNameOf('n3'), since: 'lost' },
  ]);
  assert.deepEqual(onMaster({ slots: [slot('n2'), slot('n3', { lost: true, active: true })] }), []);
});

test('inactive slots of unregistered nodes are dropped', () => {
  assert.deepEqual(onMaster({ nodes: ['n1', 'n2'] }), [{ kind: 'drop', slot: slotNameOf('n3') }]);
  assert.deepEqual(onMaster({ nodes: ['n1', 'n2'], slots: [slot('n2'), slot('n3', { active: true })] }), []);
});

test('the master advances the slot of a node that streams without it, and retains WAL for an absent node', () => {
  const streams = new Map([['n2', lsn(300)]]);
  assert.deepEqual(onMaster({ streams }), [{ kind: 'advance', slot: slotNameOf('n2'), to: lsn(300) }]);
  assert.deepEqual(onMaster({ streams, slots: [slot('n2', { active: true }), slot('n3')] }), []);
  assert.deepEqual(onMaster({ streams: new Map([['n2', lsn(50)]]) }), [], 'a slot never moves back');
});

test('a standby advances its slots to match the master’s, and the master’s slot to its last checkpoint', () => {
  const there = { slots: [slot('n2', { active: true }), slot('n3', { restart: lsn(180) })] };
  assert.deepEqual(onStandby({ redo: lsn(150) }, there), [
    { kind: 'advance', slot: slotNameOf('n1'), to: lsn(150) },
    { kind: 'advance', slot: slotNameOf('n3'), to: lsn(180) },
  ]);
  assert.deepEqual(onStandby({ redo: lsn(150) }, null), [
    { kind: 'advance', slot: slotNameOf('n1'), to: lsn(150) },
  ]);
  assert.deepEqual(
    onStandby({ redo: lsn(100) }, { ...there, inRecovery: true }),
    [],
    'the other server is not a master',
  );
});

test('a standby does not retain WAL indefinitely for a node whose slot on the master is lost', () => {
  const without = { slots: [slot('n2', { active: true }), slot('n3', { lost: true })] };
  const moved = (to: number) => [{ kind: 'advance', slot: slotNameOf('n3'), to: lsn(to) }];
  assert.deepEqual(
    onStandby({ slots: [slot('n1', { active: true }), slot('n3')], redo: lsn(150) }, without),
    moved(150),
  );
  const streams = new Map([
    ['n2', lsn(200)],
    ['n3', lsn(190)],
  ]);
  const own = { slots: [slot('n1', { active: true }), slot('n3')], redo: lsn(150) };
  assert.deepEqual(onStandby(own, { ...without, streams }), moved(190));
});

test('a former master recreates slots that hold back vacuum', () => {
  const slots = [slot('n1'), slot('n3', { holdsRows: true })];
  const made = { kind: 'remake', slot: slotNameOf('n3'), since: 'holds-rows' };
  assert.deepEqual(onStandby({ slots }), [made]);
  assert.deepEqual(onStandby({ slots }, null), [made]);
  assert.deepEqual(onMaster({ slots: [slot('n2'), slot('n3', { holdsRows: true })] }), []);
});

test('a standby starts using its slot as soon as its master has it', () => {
  const take = [{ kind: 'stream-by', slot: slotNameOf('n2') }];
  const there = { slots: [slot('n2'), slot('n3')] };
  assert.deepEqual(onStandby({ streamsBy: '' }, there), take);
  assert.deepEqual(
    onStandby({ streamsBy: slotNameOf('n9') }, there),
    take,
    'the slot name was inherited from a base backup',
  );
  assert.deepEqual(onStandby({ streamsBy: '' }, null), []);
  assert.deepEqual(onStandby({ streamsBy: '' }), [], 'another server uses the slot');
  assert.deepEqual(
    onStandby({ streamsBy: '' }, { ...there, streams: new Map() }),
    [],
    'it follows another server',
  );
  assert.deepEqual(onStandby({ streamsBy: '' }, { slots: [slot('n2', { lost: true }), slot('n3')] }), []);
});

test('in maintenance a standby advances its slots, but does not change primary_slot_name', () => {
  const there = { slots: [slot('n2'), slot('n3', { restart: lsn(180) })] };
  const moved = [
    { kind: 'advance', slot: slotNameOf('n1'), to: lsn(150) },
    { kind: 'advance', slot: slotNameOf('n3'), to: lsn(180) },
  ];
  assert.deepEqual(onStandby({ redo: lsn(150), streamsBy: '' }, there, true, true, true), moved);
});

test('a standby stops using a slot that the master lacks, or it could not stream', () => {
  const none = [{ kind: 'stream-by', slot: '' }];
  assert.deepEqual(onStandby({ receives: false }, { slots: [slot('n3')] }), none);
  assert.deepEqual(onStandby({ receives: false }, { slots: [slot('n2', { lost: true }), slot('n3')] }), none);
  assert.deepEqual(onStandby({ receives: true }, { slots: [slot('n3')] }), [], 'another server has it');
  assert.deepEqual(onStandby({ receives: false }, null), []);
});

test('a user-defined slot is left alone', () => {
  const there = { slots: [slot('n2'), slot('n3')] };
  assert.deepEqual(onStandby({ streamsBy: 'mine' }, there), []);
  assert.deepEqual(onStandby({ streamsBy: 'mine', slots: [] }, null, false), []);
});

test('a node that is removed, or manages no slots, stops using its slot and drops its slots', () => {
  const left = [
    { kind: 'drop', slot: slotNameOf('n1') },
    { kind: 'drop', slot: slotNameOf('n3') },
    { kind: 'stream-by', slot: '' },
  ];
  assert.deepEqual(onStandby({}, {}, false), left);
  assert.deepEqual(onStandby({ nodes: ['n1', 'n3'] }, null), left);
  assert.deepEqual(onStandby({ nodes: [] }, null), left, 'the registry is gone');
  assert.deepEqual(onMaster({ streamsBy: slotNameOf('n1') }, false).at(-1), left[2]);
});

test('a slot is not used until every node has it, because the next master might lack it', () => {
  const without = { streamsBy: '' };
  const there = { slots: [slot('n2'), slot('n3')] };
  assert.deepEqual(onStandby(without, there), [{ kind: 'stream-by', slot: slotNameOf('n2') }]);
  assert.deepEqual(onStandby(without, there, true, false), []);
  assert.deepEqual(onStandby({}, {}, true, false), [], 'a standby that already uses its slot keeps it');
});

test('no change of slots lets a standby stream while its WAL may differ from the master’s', () => {
  const node = { manages: true, isEverywhere: true, isLeftAlone: false };
  const restored = master({ slots: [], streams: new Map() });
  const onStandby = (inDoubt: string[]) =>
    planSlots(standby({ receives: false }), restored, { ...node, name: 'n2', inDoubt });
  assert.deepEqual(onStandby([]), [{ kind: 'stream-by', slot: '' }]);
  assert.deepEqual(onStandby(['n2']), []);
  assert.deepEqual(
    planSlots(standby({ ...restored, streamsBy: '' }), null, { ...node, name: 'n1', inDoubt: ['n2'] }),
    [{ kind: 'make', slot: slotNameOf('n3') }],
  );
});
