/** What a server gives up when its disk runs short of room for WAL. Positions and sizes are in megabytes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import { draftNameOf, slotNameOf } from '../../../src/core/formats/slot-names.js';
import { type OwnSlotPoll, planSlots, type SlotPoll } from '../../../src/core/replication/slot-plan.js';
import { slotHolders } from '../../../src/core/replication/wal-holders.js';
import {
  fillRate,
  isShortOfSpace,
  planWalRelease,
  type WalDisk,
  type WalHolder,
} from '../../../src/core/replication/wal-space.js';

const megabyte = 2 ** 20;
const at = (megabytes: number) => BigInt(megabytes * megabyte) as Lsn;

function disk(room: number, wal = 8000, perSecond = 0): WalDisk {
  const sizes = {
    freeBytes: room * megabyte,
    segmentBytes: 16 * megabyte,
    bytesPerSecond: perSecond * megabyte,
  };
  return { ...sizes, oldest: at(0), position: at(wal) };
}

type Holders = Partial<Record<WalHolder['kind'], number>>;

function plan(on: WalDisk, holders: Holders) {
  const all = Object.entries(holders).map(
    ([kind, from]) => ({ kind, name: '', from: at(from) }) as WalHolder,
  );
  const { giveUp, canFree, obstacle } = planWalRelease(on, all);
  return [giveUp.map(({ kind }) => kind), canFree ? 'frees' : (obstacle?.kind ?? null)];
}

test('the reserve is 1 GB, more for a fast writer, and at most half of a small disk', () => {
  const disks = [disk(1100), disk(1000), disk(5000, 8000, 100), disk(210, 200, 100), disk(190, 200)];
  assert.deepEqual(disks.map(isShortOfSpace), [false, true, true, false, true]);
  assert.deepEqual(plan(disk(1100), { 'user-copy': 0 }), [[], null]);
});

test('one large file does not make a disk short that has room, and a steady writer does', () => {
  const isShortAfter = (...free: number[]) => isShortOfSpace(disk(free.at(-1) ?? 0, 9000, fillRate(free)));
  assert.equal(isShortAfter(8000, 7500), false);
  assert.equal(isShortAfter(8000, 7500, 7000, 6500), true);
});

test('only the oldest slots go, and at the same position a copy goes first', () => {
  assert.deepEqual(plan(disk(1000), { 'absent-node': 3000, 'user-copy': 0 }), [['user-copy'], 'frees']);
  assert.deepEqual(plan(disk(1000), { 'absent-node': 0, 'user-copy': 3000 }), [['absent-node'], 'frees']);
  assert.deepEqual(plan(disk(1000), { 'running-copy': 0, 'absent-node': 0, 'user-copy': 0 }), [
    ['user-copy', 'absent-node', 'running-copy'],
    'frees',
  ]);
});

test('nothing is given up if something else holds the same WAL, or if there is little WAL', () => {
  for (const kind of ['slot', 'archive', 'wal_keep_size', 'replay'] as const) {
    assert.deepEqual(plan(disk(100), { 'absent-node': 0, [kind]: 50 }), [[], kind]);
    assert.deepEqual(plan(disk(100), { 'absent-node': 0, [kind]: 2000 }), [['absent-node'], 'frees']);
  }
  assert.deepEqual(plan(disk(0, 20), { 'user-copy': 0 }), [[], null]);
});

test('WAL that nothing holds is removed before a slot is given up', () => {
  assert.deepEqual(plan(disk(1000), { 'absent-node': 2000 }), [[], 'frees']);
});

const master: SlotPoll = {
  inRecovery: false,
  slots: [],
  streams: new Map([
    ['n2', at(9)],
    ['n3', at(9)],
    ['n4', at(9)],
  ]),
  followers: ['r1'],
  silent: ['n4'],
};
const registry = { nodes: ['n1', 'n2', 'n3', 'n4', 'n5'], replicas: ['r1', 'r2'], master: 'n1' };
const ownMaster: OwnSlotPoll = { ...master, ...registry, redo: at(5), streamsBy: '', receives: false };
const ownStandby: OwnSlotPoll = {
  ...ownMaster,
  inRecovery: true,
  streams: new Map(),
  followers: [],
  silent: [],
};

test('the slots of users on a master, and those of servers that stream, are never expendable', () => {
  const kindOf = (own: OwnSlotPoll, name: string, active = false, temporary = false) => {
    const owners = {
      own,
      master: own.inRecovery ? master : null,
      copies: ['barman'],
      logicalCopies: ['feed'],
    };
    return slotHolders([{ name, active, temporary, restart: at(1) }], owners)[0]?.kind;
  };
  for (const own of [ownMaster, ownStandby])
    assert.deepEqual(
      ['n3', 'r1', 'n4', 'n5', 'r2'].map((node) =>
        kindOf(own, slotNameOf(node), own === ownMaster && /n[34]/.test(node)),
      ),
      ['slot', 'slot', 'absent-node', 'absent-node', 'absent-node'],
    );
  assert.deepEqual([kindOf(ownMaster, 'barman'), kindOf(ownMaster, 'feed')], ['slot', 'slot']);
  assert.deepEqual([kindOf(ownStandby, 'barman'), kindOf(ownStandby, 'feed')], ['user-copy', 'logical-copy']);
  assert.deepEqual([kindOf(ownStandby, 'barman', true), kindOf(ownStandby, 'other')], ['slot', 'slot']);
  assert.equal(kindOf(ownStandby, draftNameOf('feed'), true, true), 'logical-copy');
  assert.equal(kindOf(ownMaster, 'pgkeeper_clone_7', true, true), 'running-copy');
  assert.equal(kindOf(ownMaster, 'pg_basebackup_7', true, true), 'slot');
});

test('an empty slot holds WAL again only when its server is back, or may be being copied', () => {
  const remade = (own: OwnSlotPoll, name: string, isShort = false) => {
    const slots = ['n3', 'n4', 'n5', 'r1'].map((node) => ({
      name: slotNameOf(node),
      active: false,
      lost: false,
      holdsRows: false,
      restart: null,
    }));
    const node = { name, manages: true, isEverywhere: true, isLeftAlone: true, isShort };
    return planSlots({ ...own, slots }, own.inRecovery ? master : null, node)
      .filter(({ kind }) => kind === 'remake')
      .map(({ slot }) => slot.slice(-2));
  };
  assert.deepEqual(remade(ownStandby, 'n2'), ['n3', 'r1']);
  assert.deepEqual(remade(ownMaster, 'n1'), ['n3', 'r1']);
  assert.deepEqual(remade({ ...ownMaster, isBeingCopied: true }, 'n1'), ['n3', 'n4', 'n5', 'r1']);
  assert.deepEqual(remade({ ...ownMaster, isBeingCopied: true }, 'n1', true), ['n3', 'r1']);
});
