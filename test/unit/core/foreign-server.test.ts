/**
 * A wrong server at a node's address is reported once. It is reported again if it changes, or if the right
 * server answered in between.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { ingestLink } from '../../../src/core/links/links.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import { sentence } from '../../../src/core/model/reasons.js';
import type { Observation } from '../../../src/core/model/types.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const registry = rowOf(3, 'n1');

/** The messages that are logged when successive polls of n2 return these observations. */
function messagesFor(...shown: readonly Partial<Observation>[]): readonly string[] {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = registry;
  const link = newLink('n2', 0);
  k.links.set('n2', link);
  return shown.flatMap((observation) => {
    const turn = newTurn();
    k.now += 1000;
    link.session = 'open';
    link.busy = { id: k.nextId, command: { kind: 'observe' }, sentAt: k.now } as typeof link.busy;
    const answered = poll({ inRecovery: true, received: parseLsn('0/5000000'), registry, ...observation });
    ingestLink(k, turn, {
      kind: 'answer',
      voter: 'n2',
      id: k.nextId,
      answer: { kind: 'observed', observation: answered },
    });
    return turn.reasons.filter(({ code }) => code === 'foreign-server').map(sentence);
  });
}

const right = { nodeName: 'n2' };
const renamed = { nodeName: 'n9', startedAt: 2 };
const ofAnotherCluster = { nodeName: 'n2', systemIdentifier: '8' };

test('a renamed server is reported only once', () => {
  const messages = messagesFor(renamed, renamed, renamed, renamed);
  assert.equal(messages.length, 1);
  assert.match(messages[0] ?? '', /in the place of n2 \(system identifier 7, pg_keeper\.node_name n9\)/);
});

test('a change of the wrong server is reported again', () => {
  assert.equal(messagesFor(renamed, ofAnotherCluster, ofAnotherCluster, renamed).length, 3);
  assert.equal(messagesFor(renamed, right, right, renamed).length, 2);
  assert.deepEqual(
    messagesFor(right, { ...renamed, startedAt: 0 }),
    [],
    'renamed by a reload: it is the same server',
  );
  assert.deepEqual(messagesFor(right, {}, right), [], 'a server without a node name may be n2');
});
