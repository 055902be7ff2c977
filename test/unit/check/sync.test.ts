/** What `check` reports about the synchronous set. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { syncFindings } from '../../../src/cluster/diagnosis/subjects/sync.js';
import type { Registry } from '../../../src/core/model/types.js';
import { holdNames } from '../../../src/core/model/types.js';
import { clusterOf, gone, type NodeChanges, noObstacles, voterOf } from '../../support/cluster-polls.js';

function found(of: Partial<Registry>, changes: Readonly<Record<string, NodeChanges>> = {}): string {
  const lines = syncFindings(clusterOf(changes, of));
  return lines.map(({ level, text, fix }) => `${level}: ${text} -> ${fix}`).join('\n');
}

test('a complete synchronous set is not reported', () => {
  assert.equal(found({}), '');
});

test('one missing standby of two is a warning that names it', () => {
  const of = { syncWish: 'ANY 2 (n2, n3)', syncWished: 2, syncMembers: ['n2'] };
  assert.match(found(of), /^warning: commits wait for 1 standby, .* asks for 2 -> restore replication to n3/);
});

test('an unknown name leaves too few standbys, and no node is reported as down', () => {
  const of = { syncWish: 'ANY 2 (n2, n33)', syncWished: 2, syncMembers: ['n2'] };
  assert.match(
    found(of),
    /^warning: .* asks for 2 -> the setting lists only 1 other registered node: correct the names/,
  );
});

test('an empty synchronous set is a problem', () => {
  assert.match(found({ syncNeeded: 0 }), /^problem: .*degraded/);
});

const off = { syncWish: '', syncWished: 0, syncNeeded: 0, syncMembers: [] };

const chosen = { n1: { poll: { keeperSettings: { auto_sync: 'off' } } } };

test('asynchronous replication is a problem until somebody has chosen it, and then a warning', () => {
  assert.match(found(off), /^problem: .* is off: .*\npgkeeper set pg_keeper.auto_sync=on\n.*auto_sync=off$/);
  assert.match(found(off, { n1: { poll: { configuredNames: '' } } }), /^warning: /);
  assert.match(
    found(off, chosen),
    /^warning: .* is off: .*pgkeeper set 'synchronous_standby_names=ANY 1 \(n1, n2, n3\)'/,
  );
});

test('a synchronous_standby_names that the workers have not recorded yet counts as configured', () => {
  assert.equal(found(off, { n1: { observation: { names: 'ANY 1 (n2, n3)' } } }), '');
});

test('the number of synchronous standbys must cover the largest minority, and the fix sets it', () => {
  const voters = ['n1', 'n2', 'n3', 'n4', "N'5"].map((name, i) => voterOf(name, i + 1));
  const five = { voters, nodes: voters, syncWish: 'ANY 1 (*)', syncMembers: ['n2', 'n3', 'n4', "N'5"] };
  const line = /pgkeeper set 'synchronous_standby_names=ANY 2 \(n1, n2, n3, n4, "N'\\''5"\)'/;
  assert.match(found(five), /^warning: .*the master and 1 synchronous standby are lost.* 3 of 5 voters/);
  assert.match(found(five), line);
  assert.match(found({ ...five, ...off }, chosen), line);
  assert.equal(found({ ...five, syncNeeded: 2, syncWished: 2 }), '');
  assert.equal(found({ ...five, voters: voters.slice(0, 4) }), '', 'four voters survive one loss only');
});

test('held commits are explained by their cause, or by the error of a standby, and never by a guess', () => {
  const n1 = { observation: { names: holdNames, replication: [] } };
  assert.match(found({}, { n1 }), /no worker reports an error/);
  assert.match(found({}, { n1, n2: { poll: { streamingError: 'no route' } } }), /\(n2: no route\)/);
  for (const [n2, cause] of [
    [
      { poll: { obstacleFacts: { ...noObstacles, applyDelayMs: 60_000 } } },
      /n2 has recovery_min_apply_delay/,
    ],
    [{ failure: gone }, /n2 \(.*\) cannot be reached/],
    [{ observation: { fenced: true } }, /n2 has to be rewound or copied/],
  ] as const) {
    assert.match(found({}, { n1, n2 }), cause);
    assert.doesNotMatch(found({}, { n1, n2 }), /restore replication/);
  }
});
