/** What the commands say would not survive a change of master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Finding, warningText } from '../../../src/cluster/diagnosis/finding.js';
import { handoverTarget } from '../../../src/cluster/diagnosis/moves/handover.js';
import { failoverLosses, lossesOf, lossFindings } from '../../../src/cluster/diagnosis/moves/losses.js';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import type { Contents } from '../../../src/cluster/polls/database-contents.js';
import type { MoveFacts } from '../../../src/cluster/polls/move-facts.js';
import type { EquippedNode } from '../../../src/cluster/polls/node-equipment.js';
import { restartOrder } from '../../../src/cluster/requests/restart/order.js';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import type { Slot } from '../../../src/core/replication/slot-plan.js';
import { clusterOf, gone } from '../../support/cluster-polls.js';

type Changes = Readonly<Record<string, Partial<EquippedNode>>>;

function factsOf(
  changes: Changes,
  contents: Partial<Contents> = {},
  cluster: ClusterPoll = clusterOf(),
): MoveFacts {
  const equipped = ['n1', 'n2', 'n3'].map((name) => ({
    ...{ name, managesSlots: true, isBounded: true, freeSlots: 5, segmentBytes: 100 },
    ...{
      isLogical: false,
      userSlots: [],
      logicalSlots: [],
      values: {},
      extensions: ['postgis'],
      collations: { shop: '2.36' },
    },
    ...changes[name],
  }));
  const none = { subscriptions: [], overrides: [], databases: [], unread: [] };
  return { cluster, logical: null, lostRules: new Map(), equipped, contents: { ...none, ...contents } };
}

const textOf = (findings: readonly Finding[]): string => findings.map(warningText).join('\n');

function slotAt(restart: number, active = false): Pick<EquippedNode, 'userSlots'> {
  const slot: Slot = {
    name: 'barman',
    active,
    lost: false,
    holdsRows: false,
    restart: BigInt(restart) as Lsn,
  };
  return { userSlots: [slot] };
}

function set(values: Readonly<Record<string, string>>, pendingRestart = false): Pick<EquippedNode, 'values'> {
  const entries = Object.entries(values).map(([name, value]) => [
    name,
    { value, unit: null, isConfigured: true, pendingRestart },
  ]);
  return { values: Object.fromEntries(entries) };
}

const shop = { name: 'shop', unlogged: [], unloggedCount: 0, extensions: ['postgis'] };
const withUnlogged = { databases: [{ ...shop, unlogged: ['public.cart'], unloggedCount: 7 }] };

test('equal nodes with logged data lose nothing', () => {
  const facts = factsOf({ n1: slotAt(210, true), n2: slotAt(250), n3: slotAt(100) }, { databases: [shop] });
  assert.deepEqual([failoverLosses(facts, 'n2'), lossFindings(facts)], [[], []]);
});

test('a physical slot without a usable copy is named with the cause, and only a coming copy is awaited', () => {
  for (const [n2, cause, outlook] of [
    [{}, /no copy there yet/, 'passing'],
    [{ isBounded: false }, /max_slot_wal_keep_size is -1/, 'final'],
    [{ givenUp: ['barman'] }, /was given up/, 'final'],
    [{ managesSlots: false }, /manage_slots is off/, 'final'],
    [{ freeSlots: 0 }, /no replication slot is free/, 'final'],
    [slotAt(300), /begins after the WAL/, 'final'],
    [slotAt(100, true), /a consumer streams through/, 'final'],
  ] as const) {
    const facts = factsOf({ n1: slotAt(210), n2, n3: slotAt(210) });
    const losses = lossesOf(facts, 'n2');
    assert.match(textOf(losses), cause);
    assert.deepEqual(
      losses.map((loss) => [loss.outlook, loss.waitMs !== undefined]),
      [[outlook, outlook === 'passing']],
    );
    assert.equal(textOf(lossFindings(facts)), textOf(losses));
  }
});

test('check names a slot on a standby that nobody advances', () => {
  assert.match(textOf(lossFindings(factsOf({ n2: slotAt(100) }))), /"barman" of this standby is unused/);
  assert.deepEqual(lossFindings(factsOf({ n2: slotAt(100, true) })), []);
});

test('a handover prefers a node that has the slot, and goes on if none has it', () => {
  const chosen = (changes: Changes): unknown => handoverTarget(factsOf(changes, withUnlogged), 'n1');
  assert.deepEqual(chosen({ n1: slotAt(100), n3: slotAt(100) }), { target: 'n3' });
  assert.deepEqual(chosen({ n1: slotAt(100) }), { target: 'n2' });
  const small = set({ work_mem: '4' });
  assert.deepEqual(chosen({ n1: small, n2: set({ work_mem: '8' }), n3: small }), { target: 'n2' });
});

test('check names unlogged tables once, and the databases that were not searched', () => {
  const facts = factsOf(
    {},
    { ...withUnlogged, unread: [{ name: 'vault', cause: 'denied', error: 'permission denied' }] },
  );
  assert.deepEqual(
    lossFindings(facts).map(({ code, level }) => `${level} ${code}`),
    ['warning lost-unlogged', 'warning unread-database'],
  );
  assert.match(textOf(lossesOf(facts, 'n2')), /public\.cart and 6 more.*\n.*may not connect: "vault"/);
});

test('an error on a standby is a warning that a handover avoids, unless load or a refusal explains it', () => {
  for (const [cause, level, target] of [
    ['broken', 'warning', 'n3'],
    ['unknown', 'warning', 'n3'],
    ['busy', 'ok', 'n2'],
    ['denied', 'ok', 'n2'],
  ] as const) {
    const failure = { cause, error: 'its own words' };
    const { contents } = factsOf({}, { unread: [{ ...failure, name: 'shop' }] });
    for (const more of [
      { contentsByNode: new Map([['n2', contents as Contents]]) },
      { unread: [{ ...failure, node: 'n2', what: 'the client rules' }] },
    ]) {
      const facts = { ...factsOf({}), ...more };
      assert.deepEqual(
        lossFindings(facts).map((one) => one.level),
        [level],
      );
      assert.match(textOf(lossFindings(facts)), /on n2: its own words/);
      assert.equal(lossesOf(facts, 'n2').length, level === 'ok' ? 0 : 1);
      assert.deepEqual(handoverTarget(facts, 'n1'), { target });
    }
  }
});

test('commits that wait for no standby are lost in a failover, and not in a switchover', () => {
  const subscriptions = ['off', 'FALSE', 'local', 'on', 'remote_apply'].map((synchronousCommit, i) => ({
    database: 'shop',
    name: `s${i}`,
    synchronousCommit,
  }));
  const overrides = [
    { role: 'app', database: null, value: 'off' },
    { role: 'app', database: 'shop', value: 'remote_write' },
    { role: null, database: null, value: 'local' },
    { role: null, database: 'shop', value: 'on' },
  ];
  const facts = factsOf({}, { subscriptions, overrides });
  assert.deepEqual(textOf(failoverLosses(facts, 'n2')).match(/(?<=ALTER ).*(?= RESET)|subscription s\d/g), [
    ...['subscription s0', 'subscription s1', 'subscription s2'],
    ...['ROLE app', 'ROLE app IN DATABASE shop', 'ROLE ALL'],
  ]);
  assert.deepEqual(lossesOf(facts, 'n2'), []);
  const withoutSync = factsOf({}, { subscriptions, overrides }, clusterOf({}, { syncWished: 0 }));
  assert.deepEqual(
    failoverLosses(withoutSync, 'n2').map(({ text }) => text.includes('synchronous replication is off')),
    subscriptions.map(() => true),
  );
});

test('a subscription is safe once every node has the commit gate of this release', () => {
  const subscriptions = [{ database: 'shop', name: 'feed', synchronousCommit: 'off' }];
  const lossesWith = (gateVersion: number | null): string => {
    const present = { poll: { gateVersion: 7 } };
    const cluster = clusterOf({ n1: present, n2: present, n3: { poll: { gateVersion } } });
    return textOf(failoverLosses(factsOf({}, { subscriptions }, cluster), 'n2'));
  };
  assert.equal(lossesWith(7), '');
  for (const version of [6, null]) assert.match(lossesWith(version), /older than 0\.10\.0 on n3:/);
  const levels = lossFindings(factsOf({}, { subscriptions })).map(({ level }) => level);
  assert.ok(levels.includes('problem'), 'check fails while a node lacks the gate');
});

test('a target that lacks an extension, a library, archiving or the same collation is named', () => {
  const n1 = set({ archive_mode: 'on', archive_command: 'cp', shared_preload_libraries: 'a, b', ssl: 'on' });
  const n2 = {
    ...set({ archive_mode: 'on', archive_command: '', shared_preload_libraries: '"$libdir/b"', ssl: 'off' }),
    extensions: [],
    collations: { shop: '2.41' },
  };
  const facts = factsOf({ n1, n2, n3: n1 }, { databases: [shop] });
  assert.match(
    textOf(lossesOf(facts, 'n2')),
    /^n2 lacks.*: postgis;.*\n.*2\.41, not 2\.36.*\nWAL archiving would stop.*\n.*preload.*: a;.*\n.*would change.*: ssl;.*$/,
  );
  assert.deepEqual(lossesOf(facts, 'n3'), []);
  assert.deepEqual(
    lossFindings(facts).map(({ code }) => code),
    ['lost-extension', 'other-collation'],
  );
  const restarting = { n1: set({ shared_buffers: '1' }, true), n2: set({ shared_buffers: '2' }) };
  assert.deepEqual(lossesOf(factsOf(restarting), 'n2'), []);
});

test('without the master, a failover names what the standby knows', () => {
  const n2 = { isLogical: true, logicalSlots: ['feed'] };
  const facts = factsOf({ n2 }, withUnlogged, clusterOf({ n1: { failure: gone } }));
  assert.match(textOf(failoverLosses(facts, 'n2')), /public\.cart.*\nany logical slot.*except for feed/);
});

test('on request, the master restarts in place after its standbys', () => {
  const node = { isSelected: true, isCandidate: true, now: {}, next: {} };
  assert.deepEqual(
    restartOrder({ ...node, name: 'n1', staysBecause: 'you asked for that' }, [{ ...node, name: 'n2' }]).map(
      ({ action }) => action,
    ),
    ['restart-standby', 'restart-master'],
  );
});
