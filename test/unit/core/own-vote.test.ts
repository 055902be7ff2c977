/** An election in which the session to the local server is new, and so does not hold its vote (I5). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decideElection } from '../../../src/core/election/election.js';
import { startElection } from '../../../src/core/election/election-round.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import type { Effect } from '../../../src/core/model/effects.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { step } from '../../../src/core/step.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

/** The next effects of n1, when it must catch up from n2 and holds the votes in `held`. */
function catchingUp(held: readonly string[]): readonly Effect[] {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = rowOf(3, 'n2');
  step(k, { kind: 'wake' }, 1);
  for (const link of k.links.values()) {
    link.session = 'open';
    link.observation = poll({ inRecovery: true, received: parseLsn('0/5000000'), registry: k.registry });
    if (held.includes(link.voter)) link.vote = { renewedAt: 1, grantedAt: 1, ttlMs: 10_000, resigned: [] };
  }
  const turn = newTurn();
  startElection(k, turn, 'failover', null, 1);
  assert.ok(k.role.kind === 'electing');
  decideElection(k, turn, Object.assign(k.role, { phase: 'catch-up', aheadOf: 'n2', epoch: 4 }));
  return turn.effects;
}

test('a candidate writes a ballot on its local server only while it holds that server’s vote', () => {
  const isBallot = (effect: Effect) => effect.kind === 'command' && effect.command.kind === 'follow';
  assert.equal(catchingUp(['n1', 'n2']).some(isBallot), true);
  assert.equal(catchingUp(['n2']).some(isBallot), false);
});
