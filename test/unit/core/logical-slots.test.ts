/** The plans for logical slots on a standby, for synchronized_standby_slots, and what the commands say. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  leavingWarnings,
  leftSlotFindings,
  uninstallWarnings,
} from '../../../src/cluster/diagnosis/subjects/frozen-slots.js';
import { logicalFindings, slotRisks } from '../../../src/cluster/diagnosis/subjects/logical-slots.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { draftNameOf, slotNameOf } from '../../../src/core/formats/slot-names.js';
import {
  type AwaitedInput,
  awaitedSlots,
  isOperatorsSetting,
  parseSlotNames,
  trackStalls,
} from '../../../src/core/replication/awaited-slots.js';
import {
  planLogicalSlots,
  planWithoutCopies,
  type SlotMemory,
} from '../../../src/core/replication/logical-slot-plan.js';
import { isReady, type LogicalPoll, type LogicalSlot } from '../../../src/core/replication/logical-slots.js';

const at = (bytes: number) => parseLsn(`0/${bytes.toString(16)}`);

function slot(confirmed: number | null, more: Partial<LogicalSlot> = {}): LogicalSlot {
  const flags = {
    active: false,
    temporary: false,
    invalid: false,
    twoPhase: false,
    failover: false,
    synced: false,
  };
  return {
    name: 's',
    database: 'd',
    plugin: 'p',
    ...flags,
    confirmed: confirmed === null ? null : at(confirmed),
    ...more,
  };
}

function server(major: number, slots: readonly LogicalSlot[], more: Partial<LogicalPoll> = {}): LogicalPoll {
  return {
    major,
    inRecovery: true,
    position: at(100),
    slots,
    streams: new Map(),
    lacks: [],
    hasOtherCopier: false,
    ...more,
  };
}

function plan(
  major: number,
  own: readonly LogicalSlot[],
  theirs: readonly LogicalSlot[],
  memory: Partial<SlotMemory> = {},
): readonly string[] {
  const { drops, actions, left } = planLogicalSlots(
    server(major, own),
    server(major, theirs, { inRecovery: false }),
    { copied: [], asMaster: [], ...memory },
  );
  return [
    ...drops.map(({ name, why }) => `drop ${name}: ${why}`),
    ...actions.map((action) => (action.kind === 'advance' ? `advance to ${action.to}` : action.kind)),
    ...left.map((name) => `left ${name}`),
  ];
}

const draft = (confirmed: number | null) => slot(confirmed, { name: draftNameOf('s'), temporary: true });

test('on 16 a copy gets its name only when the consumer has passed it', () => {
  assert.deepEqual(plan(16, [], [slot(50)]), ['draft']);
  assert.deepEqual(plan(16, [draft(null)], [slot(50)]), []);
  assert.deepEqual(plan(16, [draft(51)], [slot(50)]), []);
  assert.deepEqual(plan(16, [draft(50)], [slot(50)]), ['finish']);
  assert.deepEqual(plan(16, [draft(50)], [slot(50, { plugin: 'other' })]), ['draft']);
  assert.ok(draftNameOf('x'.repeat(63)).length <= 63);
});

test("a copy follows the master's slot, but not beyond the standby's replay", () => {
  assert.deepEqual(plan(16, [slot(40)], [slot(50)]), ['advance to 50']);
  assert.deepEqual(plan(16, [slot(40)], [slot(500)]), ['advance to 100']);
  assert.deepEqual(plan(16, [slot(40, { active: true })], [slot(50)]), []);
  assert.deepEqual(plan(16, [slot(40, { invalid: true })], [slot(50)]), ['drop s: unusable']);
  assert.equal(isReady(slot(50), server(16, [slot(50)]), server(16, [slot(50)])), true);
  assert.equal(isReady(slot(50), server(16, [slot(51)]), server(16, [slot(50)])), false);
});

test('temporary, two-phase and table synchronization slots are not copied', () => {
  for (const more of [{ temporary: true }, { twoPhase: true }, { name: 'pg_16400_sync_16390_71234' }])
    assert.deepEqual(plan(16, [], [slot(50, more)]), []);
});

test('a slot that the master lacks is dropped only if it is known to be a copy', () => {
  assert.deepEqual(plan(16, [slot(40)], []), []);
  assert.deepEqual(plan(16, [slot(40)], [], { copied: ['s'] }), ['drop s: unwanted']);
  assert.deepEqual(plan(16, [slot(40)], [], { asMaster: ['s'] }), ['left s']);
  assert.deepEqual(plan(15, [slot(40)], []), ['left s']);
  assert.deepEqual(plan(17, [slot(40, { failover: true })], []), ['left s']);
  assert.deepEqual(planWithoutCopies(server(16, [slot(40), slot(40, { name: 'own' })]), ['s']), [
    { name: 's', why: 'unwanted' },
  ]);
});

test("on 16 a different slot with the name of the master's is dropped only if it is not the user's", () => {
  const master = server(16, [slot(50)], { inRecovery: false });
  for (const more of [{ plugin: 'other' }, { database: 'other' }, { plugin: 'other', invalid: true }]) {
    const mine = slot(40, more);
    assert.deepEqual(plan(16, [mine], [slot(50)], { copied: ['s'] }), ['drop s: unusable']);
    assert.deepEqual(plan(16, [mine], [slot(50)], { asMaster: ['s'] }), ['drop s: unusable']);
    // The user makes the slot while the worker's draft waits. No later run may take it for a copy.
    let copied: readonly string[] = [];
    const runs = [[draft(51)], [mine], [mine]].map((slots) => {
      const { drops, known, clashing } = planLogicalSlots(server(16, slots), master, {
        copied,
        asMaster: [],
      });
      copied = known;
      return [...drops, ...known, ...clashing.map((name) => `clash ${name}`)];
    });
    assert.deepEqual(runs, [[], ['clash s'], ['clash s']]);
    const node = { managesSlots: true, awaited: null };
    const standbys = [{ ...node, name: 'n2', poll: server(16, [mine]) }];
    const [risk] = slotRisks({ master: { ...node, name: 'n1', poll: master }, standbys }, 'n2');
    assert.match(risk?.text ?? '', /another slot has that name there/);
  }
  for (const own of [draft(50), slot(40)])
    assert.deepEqual(planLogicalSlots(server(16, [own]), master, { copied: [], asMaster: [] }).known, ['s']);
});

test('the slots that stay on a former node are named, with the way to remove them', () => {
  const synced = slot(40, { failover: true, synced: true });
  const fixes = (own: LogicalPoll, ofMaster = ['s']) =>
    leftSlotFindings('r1', own, ofMaster)
      .map(({ fix }) => fix)
      .join('\n');
  const removal = /stop that PostgreSQL server, run "rm -rf pg_replslot\/s"/;
  const drop = /SELECT pg_drop_replication_slot\('s'\);/;
  assert.match(fixes(server(17, [synced], { lacks: ['primary_slot_name'] }), []), removal);
  assert.match(fixes(server(17, [synced], { lacks: ['sync_replication_slots'] })), removal);
  assert.equal(fixes(server(17, [synced])), '', 'it is still synchronized');
  assert.equal(fixes(server(17, [synced], { lacks: ['primary_slot_name'], inRecovery: false })), '');
  assert.match(fixes(server(16, [slot(40)])), drop);
  assert.equal(fixes(server(16, [slot(40)]), ['other']), '');
  assert.equal(fixes(server(16, [slot(40, { active: true })])), '');
  assert.match(uninstallWarnings(server(17, [synced])).join(), removal);
  assert.match(uninstallWarnings(server(16, [slot(40)])).join(), drop);
  assert.match(leavingWarnings(server(17, [slot(50, { failover: true })]), ['n2']).join(), removal);
  assert.deepEqual(leavingWarnings(server(17, [slot(50)]), ['n2']), []);
});

test("a former master's failover slot stays until the slot sync worker has something to do", () => {
  const failover = (confirmed: number, more: Partial<LogicalSlot> = {}) =>
    slot(confirmed, { failover: true, ...more });
  const dropped = ['drop s: superseded'];
  assert.deepEqual(plan(17, [failover(50)], [failover(50)]), []);
  assert.deepEqual(plan(17, [failover(50)], [failover(60)]), dropped);
  assert.deepEqual(plan(17, [failover(50)], [failover(50, { active: true })]), dropped);
  assert.deepEqual(plan(17, [failover(50)], [failover(50), failover(50, { name: 'new' })]), dropped);
  assert.deepEqual(plan(17, [failover(50, { synced: true })], [failover(60)]), []);
  assert.deepEqual(plan(17, [slot(50)], [failover(60)]), [], 'a consumer may read this one on the standby');
  assert.deepEqual(plan(15, [slot(50)], [slot(60)]), dropped);
});

test('consumers wait for enough standbys for any election, and for no lost one', () => {
  const others = ['a', 'b', 'c'];
  const streaming = (...names: string[]) =>
    server(17, [], { inRecovery: false, streams: new Map(names.map((name) => [name, at(90)])) });
  const awaited = (own: LogicalPoll, more: Partial<AwaitedInput> = {}) =>
    awaitedSlots({
      own,
      others,
      syncMembers: ['a', 'b'],
      syncNeeded: 1,
      physical: others.map(slotNameOf),
      stalls: new Map(),
      now: 10,
      maxWaitMs: 5,
      ...more,
    })
      .map((name) => name.at(-1))
      .join('');
  assert.equal(awaited(server(17, [])), 'abc', 'a standby prepares for its promotion');
  assert.equal(awaited(streaming('a', 'b', 'c', 'replica')), 'ab');
  assert.equal(awaited(streaming('b', 'c')), 'b');
  assert.equal(awaited(streaming('c')), 'ab');
  assert.equal(awaited(streaming('b'), { syncNeeded: 2 }), 'ab');
  assert.equal(awaited(streaming('c', 'replica'), { syncNeeded: 0 }), 'c');
  assert.equal(awaited(streaming('a', 'b'), { physical: [slotNameOf('b')] }), 'b');
  const first = trackStalls(new Map(), streaming('a', 'b'), 0);
  const own = {
    ...streaming(),
    streams: new Map([
      ['a', at(90)],
      ['b', at(95)],
    ]),
  };
  assert.equal(awaited(own, { stalls: trackStalls(first, own, 10) }), 'b', 'a confirms nothing');
});

test("a synchronized_standby_slots is the operator's unless the worker could have written it", () => {
  const isOperators = (altered: string | null, isConfigured = false) =>
    isOperatorsSetting({
      names: [],
      altered: altered === null ? null : parseSlotNames(altered),
      isConfigured,
    });
  assert.equal(isOperators(null), false);
  assert.equal(isOperators('pgkeeper_node_a, "pgkeeper_node_b"'), false);
  assert.equal(isOperators('pgkeeper_node_a, mine'), true);
  assert.equal(isOperators('pgkeeper_node_a', true), true);
});

test('check names each missing prerequisite of the version, and a switchover does not wait for it', () => {
  const lacks = [
    'wal_level',
    'hot_standby_feedback',
    'sync_replication_slots',
    'primary_slot_name',
    'dbname',
  ] as const;
  const cluster = (major: number) => ({
    master: {
      name: 'n1',
      managesSlots: true,
      awaited: null,
      poll: server(major, [slot(50, { failover: major >= 17, active: true })], {
        inRecovery: false,
        lacks: ['primary_slot_name', 'dbname'],
      }),
    },
    standbys: [{ name: 'n2', managesSlots: true, awaited: null, poll: server(major, [], { lacks }) }],
  });
  const subjects = (major: number) =>
    logicalFindings(cluster(major)).map(({ node, text }) => `${node} ${text.split(' ')[0]}`);
  assert.deepEqual(subjects(17), [
    'n2 the',
    'n2 wal_level',
    'n2 hot_standby_feedback',
    'n2 sync_replication_slots',
    'n2 primary_slot_name',
    'n2 primary_conninfo',
  ]);
  assert.deepEqual(subjects(16), [
    'n2 the',
    'n2 wal_level',
    'n2 hot_standby_feedback',
    'n2 primary_slot_name',
  ]);
  assert.deepEqual(subjects(15), ['n1 the']);
  assert.match(slotRisks(cluster(17), 'n2')[0]?.fix ?? '', /^correct that on n2;/);
  assert.deepEqual(
    slotRisks(cluster(17), 'n2').map(({ isPassing }) => isPassing),
    [false],
  );
});
