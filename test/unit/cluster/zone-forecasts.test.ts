/** What `check` and `failover` say of zones, for each usual layout. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { zoneLossesOf } from '../../../src/cluster/diagnosis/forecast/zone-loss.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { zoneFindings } from '../../../src/cluster/diagnosis/subjects/zones.js';
import { zoneModeProblems } from '../../../src/cluster/requests/settings/zone-mode.js';
import type { Registry } from '../../../src/core/model/types.js';
import { autoNeeded } from '../../../src/core/replication/sync-plan.js';
import { clusterOf, gone, type NodeChanges, registry, voterOf } from '../../support/cluster-polls.js';

interface More {
  readonly zoneMode?: 'auto' | 'strict';
  readonly changes?: Record<string, NodeChanges>;
  readonly state?: Partial<Registry>;
}

/** The first letter of a node's name is its zone, and the second of a witness's. The first node is master. */
function layout(names: string, { zoneMode = 'auto', changes = {}, state = {} }: More = {}) {
  const nodes = names
    .split(' ')
    .map((name, i) =>
      name.startsWith('w')
        ? { ...voterOf(name, i, 'witness'), zone: name.charAt(1) }
        : { ...voterOf(name, i), zone: name.charAt(0) },
    );
  const [master = '', ...standbys] = nodes.filter(({ kind }) => kind === 'node').map(({ name }) => name);
  const needed = autoNeeded({ ...registry, nodes, voters: nodes }, master);
  const sync = {
    syncWish: `ANY ${needed} (*)`,
    syncMembers: standbys,
    syncNeeded: needed,
    syncWished: needed,
  };
  const poll = { zoneMode, keeperSettings: { auto_sync: 'on', quorum: 'strict' } };
  const polls = Object.fromEntries(nodes.map(({ name }) => [name, { poll, ...changes[name] }]));
  return clusterOf(polls, { master, nodes, voters: nodes, ...sync, ...state });
}

const linesOf = (names: string, more?: More) =>
  zoneLossesOf(layout(names, more)).map(({ text, fix }) => (fix === null ? text : `${text} => ${fix}`));

test('auto_sync waits for more standbys only if the zone of the master needs that', () => {
  const layouts = ['a1 a2 b1', 'b1 a1 a2', 'a1 b1 c1', 'a1 a2 b1 b2 wc', 'a1 a2 a3 b1 b2', 'a1 a2 a3'];
  assert.deepEqual(
    layouts.map((names) => layout(names).registry.syncNeeded),
    [2, 1, 1, 2, 3, 1],
  );
});

test('a witness in a third zone lets each zone fail', () => {
  assert.deepEqual(linesOf('a1 a2 b1 b2 wc'), [
    'if zone a is lost, b1 or b2 takes over, and no commit is lost; commits are then in one zone',
    'if zone b is lost, a1 stays master; commits are then in one zone',
    'if zone c is lost, a1 stays master; commits stay in two zones',
  ]);
  assert.match(linesOf('a1 b1 wc')[1] ?? '', /a1 stays master; commits then wait for no standby$/);
  assert.match(linesOf('a1 b1 c1')[0] ?? '', /takes over, and no commit is lost; commits stay in two zones$/);
});

test('the smallest fix for a lost majority gives each zone a surviving majority', () => {
  const fixes = {
    'a1 a2 b1': ['add 2 witnesses in a third zone', 'a1 a2 b1 wc1 wc2'],
    'a1 a2 b1 b2': ['add 1 witness in a third zone', 'a1 a2 b1 b2 wc'],
    'a1 b1 wa': ['move wa to a third zone', 'a1 b1 wc'],
    'a1 a2 b1 wc': ['add 1 witness in zone b', 'a1 a2 b1 wb wc'],
    'a1 a2 b1 wb': ['add 1 witness in a third zone', 'a1 a2 b1 wb wc'],
    'a1 a2 a3 b1 b2': ['add 2 witnesses in a third zone', 'a1 a2 a3 b1 b2 wc1 wc2'],
  };
  for (const [names, [fix = '', fixed = '']] of Object.entries(fixes)) {
    assert.match(
      linesOf(names)[0] ?? '',
      new RegExp(`no majority is left.*no commit is lost => ${fix}`),
      names,
    );
    assert.deepEqual(
      linesOf(fixed).filter((line) => line.includes('=>')),
      [],
      fixed,
    );
  }
  assert.match(
    linesOf('a1 a2 b1 b2')[1] ?? '',
    /failover a1 .*no layout fails over safely in both directions/,
  );
});

test('the forecast judges the present state', () => {
  assert.match(
    linesOf('a1 a2 b1 b2 wc', { changes: { wc: { failure: gone } } })[0] ?? '',
    /no majority.*=> bring back wc$/,
  );
  const never = { observation: { priority: 0 } };
  assert.match(
    linesOf('a1 b1 wc', { changes: { b1: never } })[0] ?? '',
    /no node that may lead is left.*=> let b1 lead/,
  );
  assert.match(linesOf('a1 a2 a3')[0] ?? '', /no node is left => add a node in another zone/);
});

test("an operator's list is judged for the present master, and for one in each other zone", () => {
  const state = { syncWish: 'ANY 1 (a1, a2, b1, b2)', syncNeeded: 1, syncWished: 1 };
  assert.match(
    linesOf('a1 a2 b1 b2 wc', { state })[0] ?? '',
    /too few synchronous standbys.*commits can be lost/,
  );
  const warningsOf = (names: string) =>
    zoneFindings(layout(names, { state })).flatMap(({ level, text, fix }) =>
      level === 'ok' ? [] : `${text} => ${fix}`,
    );
  assert.match(warningsOf('a1 a2 b1')[0] ?? '', /commits may be in zone a only.*ANY 2 \(a1, a2, b1\)/);
  assert.match(warningsOf('b1 a1 a2')[0] ?? '', /with a1 or a2 as master, commits would be in one zone only/);
  const strict = { 'pg_keeper.zone_mode': 'strict' };
  assert.match(
    zoneModeProblems(layout('b1 a1 a2', { state }), strict)[0] ?? '',
    /as soon as a1 or a2 is master/,
  );
  assert.deepEqual(zoneModeProblems(layout('b1 a1 a2'), strict), []);
});

test('check and failover announce the wait of strict mode', () => {
  assert.match(
    linesOf('a1 a2 b1 b2 wc', { zoneMode: 'strict' })[1] ?? '',
    /commits then wait.*zone_mode=auto$/,
  );
  const changes = { a1: { failure: gone }, a2: { failure: gone } };
  const cluster = layout('a1 a2 b1 b2', { zoneMode: 'strict', changes });
  const outlook = predictFailover(cluster, cluster.nodes[2] ?? assert.fail());
  assert.deepEqual([outlook.commits_wait, outlook.strict_modes], [true, ['zone_mode']]);
});

test("an operator's ANY 1 (*) is not taken for auto_sync", () => {
  const poll = {
    zoneMode: 'auto',
    configuredNames: 'ANY 1 (*)',
    keeperSettings: { auto_sync: 'on' },
  } as const;
  const cluster = layout('b1 a1 a2', { changes: { b1: { poll }, a1: { poll }, a2: { poll } } });
  assert.match(
    zoneModeProblems(cluster, { 'pg_keeper.zone_mode': 'strict' })[0] ?? '',
    /as soon as a1 or a2/,
  );
});

test('strict mode refuses to switch sync on within one zone, and a list that is unknown', () => {
  const poll = { zoneMode: 'strict', configuredNames: null } as const;
  const state = { syncWish: '', syncMembers: [], syncNeeded: 0, syncWished: 0 };
  const cluster = layout('a1 a2', { state, changes: { a1: { poll }, a2: { poll } } });
  assert.match(
    zoneModeProblems(cluster, { 'pg_keeper.auto_sync': 'on' })[0] ?? '',
    /every commit would wait/,
  );
  assert.match(
    zoneModeProblems(cluster, { synchronous_standby_names: null })[0] ?? '',
    /zone_mode=auto first/,
  );
  assert.deepEqual(zoneModeProblems(cluster, { work_mem: '8MB' }), []);
});

test('two nodes that each go on alone are no safe layout', () => {
  const poll = { zoneMode: 'auto', keeperSettings: { auto_sync: 'on', quorum: 'survivor' } } as const;
  for (const line of linesOf('a1 b1', { changes: { a1: { poll }, b1: { poll } } }))
    assert.match(line, /a broken link between the zones gives two masters => add 1 witness in a third zone/);
});

test("by default, two nodes need an operator only for the master's zone", () => {
  const linesWith = (more: object) => {
    const poll = { zoneMode: 'auto', keeperSettings: { auto_sync: 'on', ...more } } as const;
    return linesOf('a1 b1', { changes: { a1: { poll }, b1: { poll } } });
  };
  const [own = '', other] = linesWith({});
  assert.match(
    own,
    /operator runs pgkeeper failover b1 --accept-data-loss; no commit is lost => add 1 witness/,
  );
  assert.equal(other, 'if zone b is lost, a1 stays master; commits then wait for no standby');
  assert.match(linesWith({ fencing_command: 'off %h' })[0] ?? '', /no operator is needed if fencing_command/);
});
