/** auto_sync in strict mode. The simulation covers the other rules of that mode. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { configuredNames } from '../../../src/core/replication/sync-plan.js';
import { registry, voterOf } from '../../support/cluster-polls.js';
import { defaultSettings } from '../../support/core-state.js';

function namesOfLoneNode(syncMode: 'auto' | 'strict', syncWished: number): string | null {
  const k = newKeeper({ ...defaultSettings, name: 'n1', seed: 1, autoSync: true, syncMode }, 0);
  const alone = [voterOf('n1', 1)];
  k.registry = { ...registry, voters: alone, nodes: alone, syncWished };
  return configuredNames(k, null);
}

test('auto_sync outlasts the last standby only in strict mode', () => {
  assert.equal(namesOfLoneNode('strict', 1), 'ANY 1 (*)');
  assert.equal(namesOfLoneNode('auto', 1), null);
});

test('a node that never had a standby commits alone, also in strict mode', () => {
  assert.equal(namesOfLoneNode('strict', 0), null);
});
