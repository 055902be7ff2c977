/** A vote moves to a new connection after a network cut, and only if it was never free. */
import assert from 'node:assert/strict';
import { afterEach, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { KeeperEvent } from '../../../src/core/model/events.js';
import { backendSql, type Connection, transferVote } from '../../../src/postgres/voting/vote-transfer.js';
import { until } from '../../../src/testbed/until.js';
import { bareVoter } from '../../support/bare-voter.js';
import { StallingProxy } from '../../support/stalling-proxy.js';
import { VoteSession } from '../../support/vote-session.js';

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0)) await cleanUp();
});
const { voter, sessionOf } = bareVoter();

const keySql = '(pg_control_system()).system_identifier';
/** Probing starts after a third of the deadline. */
const timeoutMs = 3000;
const cutMs = 1200;

async function holders(): Promise<number[]> {
  const sql = `select pid from pg_locks where locktype = 'advisory' and objsubid = 1 and granted`;
  return (await voter().query<{ pid: number }>(sql)).map(({ pid }) => pid);
}

async function connection(role = 'watcher'): Promise<Connection> {
  const client = await voter().connect(role);
  client.on('error', () => undefined);
  cleanUps.push(() => client.end());
  return { client, backend: (await client.query(backendSql)).rows[0] };
}

async function holding() {
  const old = await connection();
  await old.client.query(`select pg_advisory_lock(${keySql})`);
  return { old, vote: { holder: old.backend, key: null, ttlMs: 60_000 } };
}

/** A worker's session that holds the vote through a proxy. Its role is no superuser. */
async function holdingThroughProxy() {
  const proxy = new StallingProxy(voter());
  await proxy.listen();
  const session = new VoteSession('n1');
  cleanUps.push(
    () => session.end(),
    () => proxy.end(),
  );
  await session.opened(`${voter().conninfo('watcher')} host=127.0.0.1 port=${proxy.port}`);
  assert.equal(await session.isGranted(), true);
  async function renewThroughCut(meanwhile?: () => Promise<unknown>): Promise<KeeperEvent> {
    proxy.cut();
    const event = session.ask({ kind: 'renew' }, 'ask', timeoutMs);
    await Promise.all([delay(cutMs), meanwhile?.()]);
    await proxy.listen();
    return event;
  }
  return { proxy, session, renewThroughCut };
}

describe('the transfer of a vote', { concurrency: false }, () => {
  test('never lets a competitor’s try win', async () => {
    let { vote } = await holding();
    const [rival, helper] = [await connection(), await connection('postgres')];
    // The loop runs in the server, so it tries far more often than a worker could.
    const tries = rival.client
      .query(`do $$ declare key bigint := ${keySql}; begin
        while not pg_try_advisory_lock(key) loop end loop; end $$`)
      .then(
        () => 'won',
        (error: { code: string }) => error.code,
      );
    try {
      for (let round = 0; round < 20; round++) {
        const next = await connection();
        assert.equal(await transferVote(vote, next, helper.client), 'moved');
        assert.deepEqual(await holders(), [next.backend.pid]);
        vote = { ...vote, holder: next.backend };
      }
    } finally {
      await helper.client.query('select pg_cancel_backend($1)', [rival.backend.pid]);
    }
    assert.equal(await tries, '57014', 'the competitor tried until it was cancelled');
  });

  test('leaves a backend alone that is active, or has another start time', async () => {
    const { old, vote } = await holding();
    const helper = await connection();
    const other = { ...vote, holder: { ...vote.holder, started: '1' } };
    const first = await connection();
    assert.equal(await transferVote(other, first, helper.client), 'lost');
    await helper.client.query('select pg_terminate_backend($1, 5000)', [first.backend.pid]);
    const slow = old.client.query('select pg_sleep(60)').catch((error: { code: string }) => error.code);
    const activeSql = `select from pg_stat_activity where wait_event = 'PgSleep'`;
    await until('the old backend is active', async () => (await voter().query(activeSql)).length > 0);
    assert.equal(await transferVote(vote, await connection(), helper.client), 'kept');
    assert.deepEqual(await holders(), [old.backend.pid]);
    await helper.client.query('select pg_cancel_backend($1)', [old.backend.pid]);
    assert.equal(await slow, '57014');
  });

  test('leaves the holder alone if another session is first in the queue', async () => {
    const { old, vote } = await holding();
    (await connection()).client.query(`select pg_advisory_lock(${keySql})`).catch(() => undefined);
    const waitsSql = 'select from pg_locks where not granted';
    await until('the other session waits', async () => (await voter().query(waitsSql)).length > 0);
    assert.equal(await transferVote(vote, await connection(), (await connection()).client), 'kept');
    assert.deepEqual(await holders(), [old.backend.pid]);
  });

  test('does not count a lock that the old backend had released', async () => {
    const { old, vote } = await holding();
    await old.client.query('select pg_advisory_unlock_all()');
    assert.equal(await transferVote(vote, await connection(), (await connection()).client), 'lost');
  });
});

describe('a session that holds a vote', { concurrency: false }, () => {
  test('answers after each cut on a new backend, and still finds a notice', async () => {
    const { session, renewThroughCut } = await holdingThroughProxy();
    const standby = await sessionOf('n3');
    for (const underNotice of [false, true]) {
      const before = await holders();
      if (underNotice) await standby.answer({ kind: 'release', resigns: false, noticeTo: 'n1' });
      const event = await renewThroughCut();
      assert.ok(event.kind === 'answer', JSON.stringify(event));
      assert.equal(event.underNotice, underNotice);
      assert.notDeepEqual(await holders(), before);
      assert.equal(await standby.isGranted(), false);
    }
    const namesSql = `select application_name from pg_stat_activity where usename = 'watcher'`;
    await until('one session is left', async () => (await voter().query(namesSql)).length === 1);
    assert.deepEqual(await voter().query(namesSql), [{ application_name: 'pgk starting n1' }]);
    await session.answer({ kind: 'release', resigns: false, noticeTo: null });
    assert.equal(await standby.isGranted(), true);
  });

  test('is lost if the vote was free during the cut', async () => {
    const { renewThroughCut } = await holdingThroughProxy();
    const [pid] = await holders();
    const event = await renewThroughCut(() => voter().query('select pg_terminate_backend($1, 5000)', [pid]));
    assert.ok(event.kind === 'session-lost', event.kind);
    assert.match(event.detail, /lost its vote during a network cut/);
    await until('the vote is free', async () => (await holders()).length === 0);
  });

  test('keeps its backend if the server is only slow, and probes it once', async () => {
    const { proxy, session } = await holdingThroughProxy();
    const before = await holders();
    proxy.stall();
    const event = session.ask({ kind: 'renew' }, 'ask', timeoutMs);
    await delay(cutMs + 400);
    proxy.resume();
    assert.equal((await event).kind, 'answer');
    assert.deepEqual(await holders(), before);
    assert.equal(proxy.accepted, 2);
  });
});

test('a moved vote is freed after its lease_ttl of silence', async () => {
  const { vote } = await holding();
  const [next, helper] = [await connection(), await connection()];
  assert.equal(await transferVote({ ...vote, ttlMs: 200 }, next, helper.client), 'moved');
  await until('the vote is free', async () => (await holders()).length === 0);
});
