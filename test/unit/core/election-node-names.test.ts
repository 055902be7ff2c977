/** A node may have any name, even that of an election step. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mayHaveLeftRecovery, startElection } from '../../../src/core/election/election-round.js';
import { repointNode } from '../../../src/core/election/repoint-node.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

for (const name of ['promote', 'stopped', 'rivals']) {
  test(`re-pointing a node called ${name} does not advance the election`, () => {
    const registry = rowOf(1, 'n2');
    const [self, other] = registry.voters;
    assert.ok(self !== undefined && other !== undefined);
    const keeper = newKeeper(settingsOfN1, 1000);
    const link = newLink(name, 1000);
    keeper.registry = registry;
    keeper.links.set(name, link);
    keeper.own.observation = poll({ inRecovery: true, received: parseLsn('0/100'), registry });
    Object.assign(link, { session: 'open', observation: keeper.own.observation, observedAt: 1000 });
    const turn = newTurn();
    startElection(keeper, turn, 'failover', null, 1000);
    assert.ok(keeper.role.kind === 'electing');

    repointNode(keeper, turn, keeper.role, { ...other, name }, self, true);

    assert.equal(link.busy?.command.kind, 'follow');
    assert.deepEqual([...keeper.role.sent], []);
    assert.equal(mayHaveLeftRecovery(keeper.role), false);
  });
}
