/** A removed node whose worker keeps running. Its server may now be used for something else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import type { Observation } from '../../../src/core/model/types.js';
import { step } from '../../../src/core/step.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

/** The nodes that the worker of an unregistered node polls. */
function askedBy(own: Partial<Observation>): readonly string[] {
  const k = newKeeper(settingsOfN1, 0);
  const row = rowOf(3, 'n2');
  k.registry = row;
  step(k, { kind: 'wake' }, 1);
  k.registry = { ...row, nodes: row.nodes.filter(({ name }) => name !== 'n1') };
  k.role = { kind: 'idle', removed: true };
  for (const link of k.links.values()) {
    link.session = 'open';
    link.observation = poll({ inRecovery: true, received: parseLsn('0/5000000'), registry: row, ...own });
  }
  const { effects } = step(k, { kind: 'wake' }, 60_000);
  return effects.flatMap((effect) => (effect.kind === 'command' ? [effect.voter] : [])).sort();
}

test('the worker of a removed, writable server does not poll the other nodes', () => {
  assert.deepEqual(askedBy({ inRecovery: false, registry: null }), ['n1']);
  const without = rowOf(3, 'n2');
  const registry = {
    ...without,
    ...{ nodes: without.nodes.slice(1), voters: without.voters.slice(1) },
  };
  assert.deepEqual(askedBy({ inRecovery: false, registry }), ['n1']);
});

test('a removed standby polls the other nodes, because it may have been registered again', () => {
  assert.deepEqual(askedBy({}), ['n1', 'n2']);
});
