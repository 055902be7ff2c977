/** A notice to a master on a real voter, without workers: who finds it, when it is gone, and who may end it (I21). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command, Heed } from '../../../src/core/model/effects.js';
import { until } from '../../../src/testbed/until.js';
import { bareVoter } from '../../support/bare-voter.js';
import type { VoteSession } from '../../support/vote-session.js';

const { voter, writable, locks, sessionOf } = bareVoter();
const renew: Command = { kind: 'renew' };

async function leaves(session: VoteSession, noticeTo: string | null): Promise<boolean> {
  const answer = await session.answer({ kind: 'release', resigns: false, noticeTo });
  return answer.kind === 'released' && answer.hasNotice;
}

async function isUnderNotice(session: VoteSession, heed: Heed = 'ask', command: Command = renew) {
  const event = await session.ask(command, heed);
  assert.ok(event.kind === 'answer', JSON.stringify(event));
  return event.underNotice;
}

test('the node that it is to finds it with any command, until it is taken back; others do not', async () => {
  const [master, giver, other] = [await sessionOf('n1'), await sessionOf('n2'), await sessionOf('n3')];
  assert.equal(await isUnderNotice(master), false);
  assert.equal(await leaves(giver, 'n1'), true);
  assert.equal(await isUnderNotice(master, 'ask', { kind: 'try-vote', nodes: [] }), true);
  assert.equal(await isUnderNotice(master), true);
  assert.equal(await isUnderNotice(master, 'ask', { kind: 'read-wish' }), true);
  assert.equal(await isUnderNotice(master, 'no', { kind: 'read-wish' }), undefined);
  assert.equal(await isUnderNotice(other), false);
  assert.equal(await leaves(giver, null), false);
  assert.equal(await isUnderNotice(master), false);
});

test('it is found in whatever database it was given (A9)', async () => {
  const [master, giver] = [await sessionOf('n1'), await sessionOf('n2', 'postgres', 'template1')];
  await leaves(giver, 'n1');
  assert.equal(await isUnderNotice(master), true);
});

test('it outlasts a try in vain, and the vote takes its place', async () => {
  const [master, giver] = [await sessionOf('n1'), await sessionOf('n2')];
  assert.equal(await master.isGranted(), true);
  await leaves(giver, 'n1');
  assert.equal(await giver.isGranted(), false);
  assert.equal(await isUnderNotice(master), true);
  await leaves(master, null);
  assert.equal(await giver.isGranted(), true);
  assert.equal((await locks()).length, 1, 'the vote alone');
  assert.equal(await leaves(giver, 'n1'), true);
  assert.equal(await isUnderNotice(master), true);
});

test('it has no gap while its session gives everything else back, again and again', async () => {
  const [master, giver] = [await sessionOf('n1'), await sessionOf('n2')];
  await leaves(giver, 'n1');
  for (let round = 0; round < 300; round++)
    assert.deepEqual(await Promise.all([leaves(giver, 'n1'), isUnderNotice(master)]), [true, true]);
});

test('one that stays is ended with its session', async () => {
  const [master, giver] = [await sessionOf('n1', 'watcher'), await sessionOf('n2', 'watcher')];
  await leaves(giver, 'n1');
  await until('it is gone', async () => (await isUnderNotice(master, 'end')) === false);
  assert.equal((await giver.ask(renew)).kind, 'session-lost');
});

test('one that may not be ended stays, and costs no session', async () => {
  const [master, giver] = [await sessionOf('n1', 'watcher'), await sessionOf('n2')];
  await leaves(giver, 'n1');
  assert.equal(await isUnderNotice(master, 'end'), true);
  await leaves(giver, null);
  assert.equal(await isUnderNotice(master, 'end'), false);
});

test('the same lock in the session of a client is none, and where that one has it alone no notice is given', async () => {
  const [master, giver] = [await sessionOf('n1'), await sessionOf('n2')];
  await leaves(giver, 'n1');
  const [lock] = await locks();
  await leaves(giver, null);
  const stranger = await voter().connect('stranger');
  try {
    await stranger.query('select pg_advisory_lock($1::int, $2::int)', [lock?.classid, lock?.objid]);
    assert.equal(await isUnderNotice(master, 'end'), false);
    assert.equal(await leaves(giver, 'n1'), false);
    await stranger.query('select 1');
  } finally {
    await stranger.end();
  }
});

test('nor is it one in a prepared transaction, which has no session: nobody is ended for it', async () => {
  await leaves(await sessionOf('n2'), 'n1');
  const [lock] = await locks();
  const sessionThere = (worker: string) => sessionOf(worker, 'postgres', 'postgres', writable());
  const [master, other] = [await sessionThere('n1'), await sessionThere('n2')];
  await writable().query(
    `begin; select pg_advisory_xact_lock_shared(${lock?.classid}, ${lock?.objid}); prepare transaction 'alike'`,
  );
  try {
    assert.equal(await isUnderNotice(master, 'end'), false);
    assert.equal((await other.ask(renew)).kind, 'answer');
  } finally {
    await writable().query(`rollback prepared 'alike'`);
  }
});
