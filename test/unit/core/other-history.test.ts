/** Two timelines with the same number, when the candidate's promotion was never recorded (I17). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { isOtherHistory } from '../../../src/core/history/ranking.js';
import { poll, rowOf } from '../../support/core-state.js';

const first = { timeline: 1, id: 'first' };
const second = { timeline: 2, id: 'second' };

function standby(timeline: number, promotions: readonly (typeof first)[]) {
  const registry = { ...rowOf(1, 'n1'), promotions, promotionId: promotions.at(-1)?.id ?? null };
  return poll({ inRecovery: true, received: parseLsn('0/9'), timeline, registry });
}

test('a standby on a recorded timeline cannot follow a candidate that passed that number unrecorded', () => {
  const promotedTwice = standby(3, [first]);
  assert.equal(isOtherHistory(standby(2, [first, second]), promotedTwice), true);
  assert.equal(isOtherHistory(standby(1, [first]), promotedTwice), false);
  const stillReplays = { ...promotedTwice, replayed: parseLsn('0/1') };
  assert.equal(isOtherHistory(standby(2, [first, second]), stillReplays), false);
});
