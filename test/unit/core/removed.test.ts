/** A node that was removed and whose worker runs on: its server belongs to somebody else by now. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import type { Observation } from '../../../src/core/model/types.js';
import { step } from '../../../src/core/step.js';
import { look, rowOf, settingsOfN1 } from '../../support/core-state.js';

/** Whom the worker of a node that is not registered looks at. */
function askedBy(own: Partial<Observation>): readonly string[] {
  const k = newKeeper(settingsOfN1, 0);
  const row = rowOf(3, 'n2');
  k.registry = row;
  step(k, { kind: 'wake' }, 1);
  k.registry = { ...row, nodes: row.nodes.filter(({ name }) => name !== 'n1') };
  k.role = { kind: 'idle', removed: true };
  for (const link of k.links.values()) {
    link.session = 'open';
    link.obs = look({ inRecovery: true, received: parseLsn('0/5000000'), registry: row, ...own });
  }
  const { effects } = step(k, { kind: 'wake' }, 60_000);
  return effects.flatMap((effect) => (effect.kind === 'command' ? [effect.voter] : [])).sort();
}

test('a server that lives by itself is no business of the others', () => {
  assert.deepEqual(askedBy({ inRecovery: false, registry: null }), ['n1']);
  const without = rowOf(3, 'n2');
  const registry = {
    ...without,
    ...{ nodes: without.nodes.slice(1), voters: without.voters.slice(1) },
  };
  assert.deepEqual(askedBy({ inRecovery: false, registry }), ['n1']);
});

test('a standby may be registered anew and not have that row, and the others know', () => {
  assert.deepEqual(askedBy({}), ['n1', 'n2']);
});
