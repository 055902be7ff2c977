/** A worker's resignation on a real voter, without workers: who finds it, and when it is gone (I21). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { bareVoter } from '../../support/bare-voter.js';
import type { VoteSession } from '../../support/vote-session.js';

const { voter, locks, sessionOf } = bareVoter();
/** Too long for application_name. */
const long = 'n'.repeat(63);
const nodes = ['n1', 'n2', long];

const release = (session: VoteSession, resigns: boolean) =>
  session.answer({ kind: 'release', resigns, noticeTo: null });

/** What the next holder of the vote is told. */
async function resignedFor(asking: VoteSession): Promise<readonly string[]> {
  const answer = await asking.answer({ kind: 'try-vote', nodes });
  assert.ok(answer.kind === 'vote' && answer.granted, JSON.stringify(answer));
  await release(asking, false);
  return answer.resigned;
}

test('a vote that is merely given back says nothing', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  assert.equal(await former.isGranted(), true);
  await release(former, false);
  assert.deepEqual(await resignedFor(next), []);
});

test('a resignation is found with the vote, whatever the name, until it is taken back', async () => {
  const [former, other, next] = [await sessionOf('n1'), await sessionOf(long), await sessionOf('n2')];
  assert.equal(await former.isGranted(), true);
  await release(former, true);
  await release(other, true);
  assert.deepEqual(await resignedFor(next), ['n1', long]);
  await release(former, false);
  assert.deepEqual(await resignedFor(next), [long]);
});

test('it outlasts a try in vain, and is gone with the vote, however often it was given', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  await release(former, true);
  await release(former, true);
  assert.equal(await next.isGranted(), true);
  assert.equal(await former.isGranted(), false);
  assert.deepEqual(await resignedFor(next), ['n1']);
  assert.equal(await former.isGranted(), true);
  assert.equal((await locks()).length, 1, 'the vote alone');
});

test('one in a session that was left behind goes before that worker has the vote, though the clock takes it for the later one', async () => {
  const [present, left, next] = [await sessionOf(long), await sessionOf(long), await sessionOf('n2')];
  await release(present, true);
  await release(left, true);
  assert.equal(await present.isGranted(), false);
  assert.deepEqual(await resignedFor(next), [long], 'its own stays with a vote that it did not get');
  await until('it has the vote', () => present.isGranted());
  assert.equal((await locks()).length, 1, 'the vote alone');
});

test('the same lock in the session of another role is none, and keeps no vote from the worker', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  await release(former, true);
  const [word] = await locks();
  await release(former, false);
  const stranger = await voter().connect('stranger');
  try {
    await stranger.query('select pg_advisory_lock_shared($1::int, $2::int)', [word?.classid, word?.objid]);
    assert.deepEqual(await resignedFor(next), []);
    assert.equal(await former.isGranted(), true);
  } finally {
    await stranger.end();
  }
});
