/** A worker's resignation on a real voter, without workers: which node sees it, and when it ends (I21). */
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

/** Returns the resigned nodes that the next holder of the vote sees. */
async function resignedFor(asking: VoteSession): Promise<readonly string[]> {
  const answer = await asking.answer({ kind: 'try-vote', nodes });
  assert.ok(answer.kind === 'vote' && answer.granted, JSON.stringify(answer));
  await release(asking, false);
  return answer.resigned;
}

test('releasing a vote is not a resignation', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  assert.equal(await former.isGranted(), true);
  await release(former, false);
  assert.deepEqual(await resignedFor(next), []);
});

test('the next vote holder sees a resignation, for any node name, until it is withdrawn', async () => {
  const [former, other, next] = [await sessionOf('n1'), await sessionOf(long), await sessionOf('n2')];
  assert.equal(await former.isGranted(), true);
  await release(former, true);
  await release(other, true);
  assert.deepEqual(await resignedFor(next), ['n1', long]);
  await release(former, false);
  assert.deepEqual(await resignedFor(next), [long]);
});

test('a resignation survives a failed vote request, and ends with a granted vote even if it was repeated', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  await release(former, true);
  await release(former, true);
  assert.equal(await next.isGranted(), true);
  assert.equal(await former.isGranted(), false);
  assert.deepEqual(await resignedFor(next), ['n1']);
  assert.equal(await former.isGranted(), true);
  assert.equal((await locks()).length, 1, 'only the vote lock is left');
});

test('a resignation in a stale session ends before its worker gets the vote, even if that session looks newer', async () => {
  const [present, left, next] = [await sessionOf(long), await sessionOf(long), await sessionOf('n2')];
  await release(present, true);
  await release(left, true);
  assert.equal(await present.isGranted(), false);
  assert.deepEqual(
    await resignedFor(next),
    [long],
    'the current session keeps its resignation after a failed vote request',
  );
  await until('the vote is granted', () => present.isGranted());
  assert.equal((await locks()).length, 1, 'only the vote lock is left');
});

test('the same lock held by another role is not a resignation, and does not block the vote', async () => {
  const [former, next] = [await sessionOf('n1'), await sessionOf('n2')];
  await release(former, true);
  const [lock] = await locks();
  await release(former, false);
  const stranger = await voter().connect('stranger');
  try {
    await stranger.query('select pg_advisory_lock_shared($1::int, $2::int)', [lock?.classid, lock?.objid]);
    assert.deepEqual(await resignedFor(next), []);
    assert.equal(await former.isGranted(), true);
  } finally {
    await stranger.end();
  }
});
