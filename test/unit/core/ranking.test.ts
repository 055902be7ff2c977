/** The order of candidates in an election. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { candidateOf, rank } from '../../../src/core/history/ranking.js';
import type { Observation } from '../../../src/core/model/types.js';
import { poll, rowOf } from '../../support/core-state.js';

const registry = { ...rowOf(1, 'n0'), promotions: [{ timeline: 2, id: 'p1' }] };

/** n1 is as given; n2 is an ordinary standby at 0/200. */
function order(n1: Partial<Observation>): readonly string[] {
  const plain = poll({ inRecovery: true, received: parseLsn('0/200'), registry });
  const candidates = registry.voters.flatMap(
    (voter) => candidateOf(voter, voter.name === 'n1' ? { ...plain, ...n1 } : plain, registry) ?? [],
  );
  return rank(candidates, null).map(({ name }) => name);
}

test('a standby whose replay is held up ranks last, even with more WAL', () => {
  assert.deepEqual(order({ received: parseLsn('0/300') }), ['n1', 'n2']);
  assert.deepEqual(order({ received: parseLsn('0/300'), replayHeldUp: true }), ['n2', 'n1']);
  assert.deepEqual(order({ received: parseLsn('0/300'), replayHeldUp: true, replayPaused: true }), [
    'n1',
    'n2',
  ]);
});

test('a standby that was promoted by hand is ranked by its fork point', () => {
  const promoted = { timeline: 3, received: parseLsn('0/900'), fenced: true };
  assert.deepEqual(order({ ...promoted, forkedAt: parseLsn('0/100') }), ['n2', 'n1']);
  assert.deepEqual(order({ ...promoted, forkedAt: parseLsn('0/300') }), ['n1', 'n2']);
});

test('a restored master is not a candidate', () => {
  assert.deepEqual(order({ diverged: true }), ['n2']);
});
