/** The log names the cause for which PostgreSQL has invalidated a slot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeAction } from '../../../src/postgres/upkeep/slots.js';

test('a slot that was idle for too long is not blamed on max_slot_wal_keep_size', () => {
  const said = (invalidation: string | null) =>
    describeAction({ kind: 'remake', slot: 's', since: 'lost', invalidation });
  assert.match(said('idle_timeout'), /idle_timeout: .*idle_replication_slot_timeout/);
  assert.doesNotMatch(said('idle_timeout') + said('new_reason'), /max_slot_wal_keep_size/);
  assert.match(said('new_reason'), /new_reason/);
  for (const reason of ['wal_removed', null]) assert.match(said(reason), /max_slot_wal_keep_size/);
});
