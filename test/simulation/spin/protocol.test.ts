/** Checks the models with spin, and that protocol.pml agrees with the core. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { restriction } from '../../../src/core/history/ranking.js';
import { nextSyncStep } from '../../../src/core/replication/sync-plan.js';
import { rowOf } from '../../support/core-state.js';
import { skip, useModel } from './model.js';

/** The voters that are nodes, as bit masks. */
const clusters = { 'two nodes and a witness': 0b011, 'three nodes': 0b111 };

describe('the model of the protocol', { skip }, () => {
  const { run, search } = useModel('protocol.pml', Object.values(clusters));

  for (const [title, nodes] of Object.entries(clusters)) {
    test(`${title} keep S2, S3, S4 and I6`, () => assert.equal(search(nodes), null));
    test(`${title} can get a second master that acknowledges a commit with a standby`, () =>
      assert.match(search(nodes, '0', true) ?? '', /seeks_commit/));
  }

  test('it counts the members and chooses the path of a change as the core does', () => {
    const cases = [...run('spin', ['-DTABLE', 'protocol.pml']).matchAll(/case ([\d ]+)/g)];
    const namesIn = (set: number) => ['a', 'b', 'c'].filter((_, i) => set & (1 << i));
    const syncOf = (set: number, needed: number) => ({
      desiredSync: '',
      wished: 3,
      members: namesIn(set),
      needed,
    });
    assert.equal(cases.length, 400);
    for (const [line, numbers = ''] of cases) {
      const [r = 0, k = 0, r2 = 0, k2 = 0, isEnough, isStateFirst, target = 0] = numbers
        .split(' ')
        .map(Number);
      const state = { ...rowOf(1, 'n1'), syncWished: 3, syncMembers: namesIn(r), syncNeeded: k };
      assert.equal(restriction(state, new Set(namesIn(r2)), false).satisfied, isEnough === 1, line);
      if (r === r2 && k === k2) continue;
      const step = nextSyncStep(syncOf(r, k), syncOf(r2, k2));
      assert.equal(step?.path, isStateFirst ? 'registry-first' : 'under-hold', line);
      assert.deepEqual(step?.target.members.toSorted(), namesIn(target), line);
    }
  });
});

describe('the model of the permit', { skip }, () => {
  const fiveNodes = 0b11111;
  const { search } = useModel('permit.pml', [fiveNodes]);

  test('a master without its lease keeps S1 and S2', () => assert.equal(search(fiveNodes), null));
  test('it can acknowledge a commit', () => assert.match(search(fiveNodes, '0', true) ?? '', /seeks_commit/));
});
