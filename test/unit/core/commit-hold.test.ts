/**
 * A claim that does not succeed at once sets the commit hold, but must not lose the user's
 * synchronous_standby_names.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { holdCommitsDuringClaim, startElection } from '../../../src/core/election/election-round.js';
import { noLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { step } from '../../../src/core/step.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

/**
 * The values of synchronous_standby_names that a claim by n1 sets, given the current and the recorded
 * setting.
 */
function namesSet(names: string, syncWish: string, since: number | null = 0): readonly string[] {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = { ...rowOf(3, 'n1'), syncWish };
  step(k, { kind: 'wake' }, 1);
  const own = k.links.get('n1');
  assert.ok(own);
  own.session = 'open';
  own.busy = null;
  own.observation = poll({ inRecovery: false, received: noLsn, registry: k.registry, names });
  const turn = newTurn();
  startElection(k, turn, 'claim', since, 0);
  assert.ok(k.role.kind === 'electing');
  holdCommitsDuringClaim(k, turn, k.role);
  return turn.effects.flatMap((effect) =>
    effect.kind === 'command' && effect.command.kind === 'set-names' ? [effect.command.names ?? ''] : [],
  );
}

test('a setting that the cluster state has not recorded is kept, because it is the only copy', () => {
  assert.deepEqual(namesSet('ANY 1 (n2, n3)', ''), []);
  assert.deepEqual(namesSet('', ''), ['pgkeeper_hold']);
  assert.deepEqual(namesSet('ANY 1 (n2)', 'ANY 1 (n2, n3)'), ['pgkeeper_hold']);
});

test('a claim without a deadline always sets the commit hold, because nothing else would stop commits', () => {
  assert.deepEqual(namesSet('FIRST 1 (barman)', '', null), ['pgkeeper_hold']);
});
