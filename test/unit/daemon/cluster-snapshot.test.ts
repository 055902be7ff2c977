/** The poll that the HTTP routes share. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterSnapshot } from '../../../src/daemon/http/cluster-snapshot.js';

test('requests that wait for the same poll share one answer', async () => {
  let shapings = 0;
  const answer = new ClusterSnapshot(() => []).shaped(({ kind }) => ({ kind, number: ++shapings }));
  const first = { kind: 'none', number: 1 };
  assert.deepEqual(await Promise.all([answer(), answer(), answer()]), [first, first, first]);
});
