/**
 * With quorum = survivor, both nodes may become master during a partition. One must stop when they reconnect.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newMaster } from '../../../src/core/election/new-master.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import type { Registry } from '../../../src/core/model/types.js';
import { decideMaster } from '../../../src/core/roles/master.js';
import { step } from '../../../src/core/step.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

/**
 * The effects of a master of epoch 3 that holds its own vote. `newest` is the newest cluster state it has
 * seen.
 */
function decideBeside(newest: Registry): readonly string[] {
  const k = newKeeper({ ...settingsOfN1, quorum: 'survivor' }, 0);
  k.registry = rowOf(3, 'n1');
  step(k, { kind: 'wake' }, 1);
  k.now = 1000;
  k.role = newMaster(k, null, undefined);
  k.now = 1001;
  const position = parseLsn('0/5000000');
  for (const [name, master, epoch] of [
    ['n1', 'n1', 3],
    ['n2', newest.master ?? '', newest.epoch],
  ] as const) {
    const link = k.links.get(name);
    assert.ok(link);
    link.session = 'open';
    link.lastAlive = k.now;
    link.observedAt = k.now;
    link.observationDoneAt = k.now;
    link.vote = name === 'n1' ? { renewedAt: k.now, ttlMs: 10_000, grantedAt: k.now, resigned: [] } : null;
    link.observation = poll({
      nodeName: name,
      inRecovery: false,
      received: position,
      registry: rowOf(epoch, master),
    });
  }
  k.registry = newest;
  const turn = newTurn();
  assert.ok(k.role.kind === 'master');
  decideMaster(k, turn, k.role);
  return turn.effects.map(({ kind }) => kind);
}

test('a master that sees another node’s newer epoch retires its server', () => {
  assert.ok(decideBeside(rowOf(4, 'n2')).includes('retire-server'));
});

test('a master with the newest cluster state keeps running', () => {
  assert.ok(!decideBeside(rowOf(3, 'n1')).includes('retire-server'));
});
