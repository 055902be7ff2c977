/** An election whose own session is a new one, without the vote (I5). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decideElection } from '../../../src/core/election/election.js';
import { startElection } from '../../../src/core/election/election-round.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import type { Effect } from '../../../src/core/model/effects.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { step } from '../../../src/core/step.js';
import { look, rowOf, settingsOfN1 } from '../../support/core-state.js';

/** What n1 does next, when it is to stream a difference from n2 and has the votes of those. */
function catchingUp(held: readonly string[]): readonly Effect[] {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = rowOf(3, 'n2');
  step(k, { kind: 'wake' }, 1);
  for (const link of k.links.values()) {
    link.session = 'open';
    link.obs = look({ inRecovery: true, received: parseLsn('0/5000000'), registry: k.registry });
    if (held.includes(link.voter)) link.vote = { renewedAt: 1, grantedAt: 1, ttlMs: 10_000, resigned: [] };
  }
  const turn = newTurn();
  startElection(k, turn, 'failover', null, 1);
  assert.ok(k.role.kind === 'electing');
  decideElection(k, turn, Object.assign(k.role, { phase: 'catch-up', aheadOf: 'n2', epoch: 4 }));
  return turn.effects;
}

test('a candidate writes a ballot on its own server only with its own vote in hand', () => {
  const isBallot = (effect: Effect) => effect.kind === 'command' && effect.command.kind === 'follow';
  assert.equal(catchingUp(['n1', 'n2']).some(isBallot), true);
  assert.equal(catchingUp(['n2']).some(isBallot), false);
});
