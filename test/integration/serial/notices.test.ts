/**
 * Notices on a real voter, without workers: which node sees one, when it ends, and who may terminate it
 * (I21).
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command, NoticeCheck } from '../../../src/core/model/effects.js';
import { until } from '../../../src/testbed/until.js';
import { bareVoter } from '../../support/bare-voter.js';
import type { VoteSession } from '../../support/vote-session.js';

const { voter, writable, locks, sessionOf } = bareVoter();
const renew: Command = { kind: 'renew' };

async function releaseWithNotice(session: VoteSession, noticeTo: string | null): Promise<boolean> {
  const answer = await session.answer({ kind: 'release', resigns: false, noticeTo });
  return answer.kind === 'released' && answer.hasNotice;
}

async function isUnderNotice(
  session: VoteSession,
  noticeCheck: NoticeCheck = 'ask',
  command: Command = renew,
) {
  const event = await session.ask(command, noticeCheck);
  assert.ok(event.kind === 'answer', JSON.stringify(event));
  return event.underNotice;
}

test('only the addressed node sees a notice, with any command, until it is withdrawn', async () => {
  const [master, sender, other] = [await sessionOf('n1'), await sessionOf('n2'), await sessionOf('n3')];
  assert.equal(await isUnderNotice(master), false);
  assert.equal(await releaseWithNotice(sender, 'n1'), true);
  assert.equal(await isUnderNotice(master, 'ask', { kind: 'try-vote', nodes: [] }), true);
  assert.equal(await isUnderNotice(master), true);
  assert.equal(await isUnderNotice(master, 'ask', { kind: 'read-desired-sync' }), true);
  assert.equal(await isUnderNotice(master, 'no', { kind: 'read-desired-sync' }), undefined);
  assert.equal(await isUnderNotice(other), false);
  assert.equal(await releaseWithNotice(sender, null), false);
  assert.equal(await isUnderNotice(master), false);
});

test('a notice is seen from any database (A9)', async () => {
  const [master, sender] = [await sessionOf('n1'), await sessionOf('n2', 'postgres', 'template1')];
  await releaseWithNotice(sender, 'n1');
  assert.equal(await isUnderNotice(master), true);
});

test('a notice survives a failed vote request, and a granted vote replaces it', async () => {
  const [master, sender] = [await sessionOf('n1'), await sessionOf('n2')];
  assert.equal(await master.isGranted(), true);
  await releaseWithNotice(sender, 'n1');
  assert.equal(await sender.isGranted(), false);
  assert.equal(await isUnderNotice(master), true);
  await releaseWithNotice(master, null);
  assert.equal(await sender.isGranted(), true);
  assert.equal((await locks()).length, 1, 'only the vote lock is left');
  assert.equal(await releaseWithNotice(sender, 'n1'), true);
  assert.equal(await isUnderNotice(master), true);
});

test('a notice stays visible while its session repeatedly releases all other locks', async () => {
  const [master, sender] = [await sessionOf('n1'), await sessionOf('n2')];
  await releaseWithNotice(sender, 'n1');
  for (let round = 0; round < 300; round++)
    assert.deepEqual(await Promise.all([releaseWithNotice(sender, 'n1'), isUnderNotice(master)]), [
      true,
      true,
    ]);
});

test('the master can end a notice by terminating its session', async () => {
  const [master, sender] = [await sessionOf('n1', 'watcher'), await sessionOf('n2', 'watcher')];
  await releaseWithNotice(sender, 'n1');
  await until('the notice is gone', async () => (await isUnderNotice(master, 'end')) === false);
  assert.equal((await sender.ask(renew)).kind, 'session-lost');
});

test('a notice stays if the master may not terminate its session, and no session is lost', async () => {
  const [master, sender] = [await sessionOf('n1', 'watcher'), await sessionOf('n2')];
  await releaseWithNotice(sender, 'n1');
  assert.equal(await isUnderNotice(master, 'end'), true);
  await releaseWithNotice(sender, null);
  assert.equal(await isUnderNotice(master, 'end'), false);
});

test('the same lock in a client session is not a notice, and blocks notices if it is exclusive', async () => {
  const [master, sender] = [await sessionOf('n1'), await sessionOf('n2')];
  await releaseWithNotice(sender, 'n1');
  const [lock] = await locks();
  await releaseWithNotice(sender, null);
  const stranger = await voter().connect('stranger');
  try {
    await stranger.query('select pg_advisory_lock($1::int, $2::int)', [lock?.classid, lock?.objid]);
    assert.equal(await isUnderNotice(master, 'end'), false);
    assert.equal(await releaseWithNotice(sender, 'n1'), false);
    await stranger.query('select 1');
  } finally {
    await stranger.end();
  }
});

test('the same lock in a prepared transaction is not a notice, and no session is terminated for it', async () => {
  await releaseWithNotice(await sessionOf('n2'), 'n1');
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
