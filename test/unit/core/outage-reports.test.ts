/** The events from which pgkeeper.history derives the reason for a change of master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { adopt, lastSeenOf, noteOwnWorker } from '../../../src/core/links/signs-of-life.js';
import { newTurn, note } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import type { Observation } from '../../../src/core/model/types.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

test('a lost session tells whether the master was writable, and whether its worker was silent', () => {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = rowOf(3, 'n2');
  const seen = (of: Partial<Observation>) => {
    const observation = poll({
      inRecovery: false,
      received: parseLsn('0/5000000'),
      registry: k.registry,
      ...of,
    });
    return lastSeenOf(k, { ...newLink('n2', 0), observation, observedAt: 0 });
  };
  const silentFor = (silentMs: number) => ({ workers: [{ name: 'n2', silentMs, fenced: false }] });
  assert.deepEqual(seen(silentFor(3400)), { writable: true, workerSilent: false });
  assert.deepEqual(seen(silentFor(6000)), { writable: true, workerSilent: true });
  assert.deepEqual(seen({ workers: [] }), { writable: true, workerSilent: true });
  assert.deepEqual(seen({ inRecovery: true }), { writable: false });
});

test('a worker that dies together with its server was not silent', () => {
  const k = newKeeper(settingsOfN1, 0);
  k.registry = rowOf(3, 'n2');
  const link = newLink('n2', 0);
  const isSilentAfterPoll = (at: number, workers: Observation['workers']) => {
    link.observation = poll({
      inRecovery: false,
      received: parseLsn('0/5000000'),
      registry: k.registry,
      workers,
    });
    link.observedAt = at;
    noteOwnWorker(link, link.observation);
    k.now = at + 100;
    return lastSeenOf(k, link)['workerSilent'];
  };
  assert.equal(isSilentAfterPoll(0, []), false);
  assert.equal(isSilentAfterPoll(5000, []), true);
  assert.equal(isSilentAfterPoll(10_000, [{ name: 'n2', silentMs: 0, fenced: false }]), false);
  assert.equal(isSilentAfterPoll(15_000, []), false);
});

test('an election is stored although the outage of the previous epoch had many rounds', () => {
  const k = newKeeper(settingsOfN1, 0);
  adopt(k, rowOf(3, 'n2'));
  for (let round = 0; round < 5; round++) note(k, newTurn(), 'election-started');
  adopt(k, rowOf(4, 'n2'));
  note(k, newTurn(), 'election-started');
  assert.deepEqual(
    k.journal.map(({ epoch }) => epoch),
    [3, 3, 3, 4],
  );
});
