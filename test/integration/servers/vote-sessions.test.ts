/**
 * Vote sessions on real servers, without workers. Covers the protocol rules that SQL statements enforce
 * rather than the core: schedules A9, A12, B6, B7, B8 and B10 of the protocol review.
 */
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import type pg from 'pg';
import { requestFailover } from '../../../src/cli/commands/failover.js';
import type { ReasonRecord } from '../../../src/core/model/reasons.js';
import { openClient, usesWalSender } from '../../../src/postgres/client/connect.js';
import { LocalReports } from '../../../src/postgres/voting/local-reports.js';
import { resumeLockClass } from '../../../src/postgres/voting/operator-lock.js';
import { endForeignLockers } from '../../../src/postgres/voting/vote-lock.js';
import { until } from '../../../src/testbed/until.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';
import { startKilled } from '../../support/start-killed.js';
import { VoteSession } from '../../support/vote-session.js';

const servers = new RegistryServers();
const conninfo = (name: string) => servers.get(name).conninfo();
const open: VoteSession[] = [];
const clients: pg.Client[] = [];

async function sessionTo(name: string, worker: string, database = 'postgres', ttlMs?: number) {
  const session = await new VoteSession(worker, ttlMs).opened(conninfo(name), database);
  open.push(session);
  return session;
}

async function clientOf(name: string, user = 'postgres'): Promise<pg.Client> {
  const client = await servers.get(name).connect(user);
  clients.push(client);
  return client;
}

async function lockCount(name: string): Promise<number | undefined> {
  const [row] = await servers
    .get(name)
    .query<{ locks: number }>(`select count(*)::int as locks from pg_locks where locktype = 'advisory'`);
  return row?.locks;
}

before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.add('n1', conninfo('n1'));
  await servers.untilStreaming('n2');
  await servers.add('n2', conninfo('n2'));
  await servers.master.query('create database other');
});
afterEach(async () => {
  for (const session of open.splice(0)) await session.end();
  for (const client of clients.splice(0)) await client.end().catch(() => undefined);
});
after(() => servers.remove());

describe('a busy master', { concurrency: false }, () => {
  test('keeps its vote and can be polled while its lock table is full', async () => {
    const session = await sessionTo('n1', 'n1');
    await session.answer({ kind: 'observe' });
    assert.equal(await session.isGranted(), true);
    const hog = await clientOf('n1');
    const fill = 'select count(pg_try_advisory_lock(g)) from generate_series(1, 100000) g';
    for (let i = 0; i < 3; i++) await assert.rejects(hog.query(fill), { code: '53200' });
    assert.equal((await session.answer({ kind: 'observe' })).kind, 'observed');
    assert.equal((await session.answer({ kind: 'renew' })).kind, 'renewed');
    const flags = { kind: 'write-flags', nextMaster: 'n2', syncNames: [] } as const;
    assert.equal((await session.answer(flags)).kind, 'busy');
    await hog.query('select pg_advisory_unlock_all()');
    assert.equal((await session.answer(flags)).kind, 'written');
    assert.equal(await (await sessionTo('n1', 'n2')).isGranted(), false);
  });

  const event = (voter: string): ReasonRecord => ({
    code: 'node-back',
    at: performance.now(),
    epoch: 1,
    details: { voter },
    again: false,
  });
  const stored = async (voter: string) =>
    (await servers.master.query(`select from pgkeeper.events where details->>'voter' = $1`, [voter])).length;

  test('frees the session of its vote while a report waits, and stores the events once', async () => {
    const session = contextOf(await clientOf('n1'));
    const reports = new LocalReports();
    const events = [event('slow')];
    const send = async () => (await reports.send(session, conninfo('n1'), events, 'master:ready')).kind;
    const locker = await clientOf('n1');
    await locker.query('begin; lock table pgkeeper.events');
    assert.deepEqual([await send(), await send()], ['busy', 'busy']);
    assert.notEqual(session.backendPid, null, 'a statement reached the session of the vote');
    await locker.query('commit');
    await until('the report is written', async () => (await send()) === 'done');
    assert.equal(await stored('slow'), 1);
  });

  test('reports on the session of its vote if another connection is refused', async () => {
    const session = contextOf(await clientOf('n1'), { leaseTtlMs: () => 10_000 });
    const refused = servers.master.conninfo('nobody');
    const answer = await new LocalReports().send(session, refused, [event('refused')], 'master:ready');
    assert.equal(answer.kind, 'done');
    assert.equal(await stored('refused'), 1);
    const { rows } = await session.client.query('show synchronous_commit');
    assert.notDeepEqual(rows, [{ synchronous_commit: 'off' }], 'later commits are flushed');
  });
});

describe('a vote', { concurrency: false }, () => {
  test('has one holder per server, whichever database it is requested in (A9)', async () => {
    const holder = await sessionTo('n1', 'n1');
    const elsewhere = await sessionTo('n1', 'n2', 'other');
    assert.equal(await holder.isGranted(), true);
    assert.equal(await elsewhere.isGranted(), false);
    assert.equal(await lockCount('n1'), 1, 'the failed request leaves no lock behind');
    await holder.answer({ kind: 'release', resigns: false, noticeTo: null });
    assert.equal(await elsewhere.isGranted(), true);
    assert.equal(await holder.isGranted(), false);
  });

  const lockSql = `set application_name = 'pgk master:connected n1';
    select pg_advisory_lock(system_identifier) from pg_control_system()`;

  test('is taken from applications that hold or await it, also from a member of pg_monitor', async () => {
    await servers.master.query('create role watcher login in role pg_monitor');
    const elsewhere = await servers.master.connect('stranger', 'other');
    await elsewhere.query(lockSql);
    await (await clientOf('n1', 'watcher')).query(lockSql);
    void (await clientOf('n1', 'stranger')).query(lockSql).catch(() => undefined);
    const bystander = await clientOf('n1', 'stranger');
    await bystander.query('select pg_advisory_lock(1)');
    await until('all are on the lock', async () => (await lockCount('n1')) === 4);
    const session = await sessionTo('n1', 'n2');
    const ended = await until('the sessions are terminated', async () => {
      const answer = await session.answer({ kind: 'try-vote', nodes: [] });
      return answer.kind === 'vote' && answer.endedSessions;
    });
    assert.deepEqual(ended.match(/(?<=role ")\w+/g)?.sort(), ['stranger', 'stranger', 'watcher']);
    await until('the vote is granted', () => session.isGranted());
    await bystander.query('select pg_advisory_unlock(1)');
  });

  test('is left to every role that a worker may have', async () => {
    await servers.master.query(`create role ends login in role pg_monitor, pg_signal_backend; create role chief login superuser;
      create role promotes login in role pg_monitor; grant execute on function pg_promote to promotes`);
    const client = await clientOf('n1');
    const { rows } = await client.query('select system_identifier::text as key from pg_control_system()');
    const witness = { systemIdentifier: rows[0].key, token: '' };
    for (const role of ['postgres', 'chief', 'ends', 'promotes', 'watcher']) {
      const holder = await clientOf('n1', role);
      await holder.query(lockSql);
      assert.equal(
        await endForeignLockers(contextOf(client, role === 'watcher' ? { witness } : {})),
        null,
        role,
      );
      await holder.query('select pg_advisory_unlock_all()');
    }
  });

  test('is fully released, however often it was taken (B8)', async () => {
    const first = await sessionTo('n1', 'n1');
    const second = await sessionTo('n1', 'n2');
    for (let i = 0; i < 3; i++) assert.equal(await first.isGranted(), true);
    await first.answer({ kind: 'release', resigns: false, noticeTo: null });
    assert.equal(await lockCount('n1'), 0);
    assert.equal(await second.isGranted(), true);
  });

  test('ends with its session on any error (B8)', async () => {
    const first = await sessionTo('n1', 'n1');
    const second = await sessionTo('n1', 'n2');
    assert.equal(await first.isGranted(), true);
    const event = await first.ask({ kind: 'follow', conninfo: 'host=nowhere' });
    assert.equal(event.kind, 'session-lost', 'the follow command fails on a master');
    await until('the vote lock is gone', async () => (await lockCount('n1')) === 0);
    assert.equal(await second.isGranted(), true);
  });

  test('ends after its holder is silent for lease_ttl, and server timeouts do not end it sooner (A12)', async () => {
    await servers.master.changeSettings({ idle_session_timeout: '300ms', tcp_user_timeout: '300ms' });
    const ttlMs = 2000;
    const first = await sessionTo('n1', 'n1', 'postgres', ttlMs);
    const second = await sessionTo('n1', 'n2', 'postgres', ttlMs);
    // Stay idle for longer than the server's timeout, before either session has a vote.
    await servers.master.query('select pg_sleep(1)');
    assert.equal(await first.isGranted(), true);
    const began = performance.now();
    await until('the lock is free', () => second.isGranted(), 30_000, 50);
    // The server's timer started before the answer to the vote request arrived.
    const freeMs = performance.now() - began;
    assert.ok(freeMs > ttlMs - 100, `free after ${freeMs} ms`);
    await servers.master.changeSettings({ idle_session_timeout: '0', tcp_user_timeout: '0' });
  });

  test('is refused while the active primary_conninfo differs from the configuration files (I5)', async () => {
    const server = servers.get('n2');
    const session = await sessionTo('n2', 'n1');
    const inForce = async () => {
      const [row] = await server.query<{ now: string }>(`select current_setting('primary_conninfo') as now`);
      return row?.now ?? '';
    };
    const before = await inForce();
    const setTo = (text: string) => server.query(`alter system set primary_conninfo = '${text}'`);
    await setTo('host=nowhere');
    assert.equal(await session.isGranted(), false);
    await until('the server has reloaded', () => session.isGranted());
    await session.answer({ kind: 'release', resigns: false, noticeTo: null });
    // A value that can never take effect, because a file is invalid, does not block the vote.
    await setTo(before);
    await server.query('select pg_reload_conf()');
    await until('the server has reloaded', async () => (await inForce()) === before);
    appendFileSync(join(server.dataDirectory, 'testbed.conf'), 'no line of a configuration\n');
    await setTo('host=nowhere');
    assert.equal(await session.isGranted(), true);
    await setTo(before);
    await server.writeSettings();
  });

  test('is granted only after the stale sessions of the same worker have ended, and other sessions stay (I21)', async () => {
    const [lost, other] = [await sessionTo('n1', 'n2'), await sessionTo('n1', 'n22')];
    const next = await sessionTo('n1', 'n2');
    assert.equal(await next.isGranted(), false);
    await until('the vote is granted', () => next.isGranted());
    assert.equal((await lost.ask({ kind: 'renew' })).kind, 'session-lost');
    assert.deepEqual(await other.answer({ kind: 'renew' }), { kind: 'renewed' });
  });

  test('shows recent activity even with track_activities = off (I21)', async () => {
    await servers.master.changeSettings({ track_activities: 'off' });
    await until('new sessions have the setting', async () => {
      const rows = await servers.master.query(`select where current_setting('track_activities') = 'off'`);
      return rows.length > 0;
    });
    const [holder, other] = [await sessionTo('n1', 'n1'), await sessionTo('n1', 'n2')];
    await servers.master.query('select pg_sleep(0.3)');
    assert.equal(await holder.isGranted(), true);
    const poll = await other.answer({ kind: 'observe' });
    await servers.master.changeSettings({ track_activities: 'on' });
    assert.ok(poll.kind === 'observed');
    const silent = poll.observation.workers.filter(({ silentMs }) => silentMs >= 300).map(({ name }) => name);
    assert.deepEqual([silent, poll.observation.workers.length], [['n2'], 2]);
  });

  test('can be taken when clients use every ordinary connection (B10)', async () => {
    for (;;) {
      try {
        await clientOf('n1', 'stranger');
      } catch (error) {
        assert.match(String(error), /remaining connection slots are reserved|too many clients/);
        break;
      }
    }
    const session = await sessionTo('n1', 'n2');
    assert.equal(await session.isGranted(), true);
    const taken = /too many clients|reserved for/;
    await assert.rejects(async () => {
      for (;;) await clientOf('n1');
    }, taken);
    const options = { applicationName: 'pgkeeper', connectTimeoutMs: 10_000 };
    const sender = await openClient(conninfo('n1'), options);
    clients.push(sender);
    assert.ok(usesWalSender(sender));
    const text = `it's \\ "$2"; {é,}`;
    const values = [text, [text, null], Buffer.from([0, 92, 255]), { text }, null, new Date(1e12), 2n ** 60n];
    const sql =
      'select $1::text a, $2::text[] b, $3::bytea c, $4::json d, $5::int e, $6::timestamptz f, 1 + $7::int8 g -- end';
    const { rows } = await sender.query(sql, values);
    assert.deepEqual(Object.values(rows[0]), [...values.slice(0, -1), String(2n ** 60n + 1n)]);
    // The server frees a vote in a WAL sender after lease_ttl, like any other.
    await session.answer({ kind: 'release', resigns: false, noticeTo: null });
    assert.equal(await (await sessionTo('n1', 'n3', 'postgres', 1000)).isGranted(), true);
    await until('the vote is free again', () => session.isGranted());
    // Two WAL senders stay free for the standbys, unless the session is vital.
    await assert.rejects(async () => {
      for (;;) clients.push(await openClient(conninfo('n1'), options));
    }, taken);
    const vital = { ...options, whenFull: 'any-sender' } as const;
    for (let i = 0; i < 2; i++)
      clients.push(await until('a WAL sender is free', () => openClient(conninfo('n1'), vital)));
    // The commit hold cannot be proven without any connection, but the vote stays.
    const proof = await session.answer({ kind: 'prove-hold' });
    assert.ok(proof.kind === 'proven' && !proof.proven);
    assert.match(proof.detail, taken);
    assert.equal((await session.answer({ kind: 'renew' })).kind, 'renewed');
  });
});

async function versionHere(): Promise<number> {
  const [row] = await servers
    .get('n2')
    .query<{ version: string }>('select version from pgkeeper.cluster_state');
  return Number(row?.version);
}

async function pause(on: boolean): Promise<void> {
  const before = await versionHere();
  await servers.master.query('update pgkeeper.cluster_plan set pause = $1', [on ? 'on' : 'off']);
  await until('n2 has replayed the change', async () => (await versionHere()) > before);
}

test("an operator's resume request applies to one pause only, however long the session stays open", async () => {
  const session = await sessionTo('n2', 'n2');
  const isOverruled = async () => {
    const poll = await session.answer({ kind: 'observe' });
    assert.ok(poll.kind === 'observed');
    return poll.observation.overruled;
  };
  await pause(true);
  const operator = await clientOf('n2');
  await operator.query('select pg_advisory_lock_shared($1, $2)', [resumeLockClass, await versionHere()]);
  assert.equal(await isOverruled(), true);
  await pause(false);
  await pause(true);
  assert.equal(await isOverruled(), false);
  await pause(false);
});

test('a promotion terminates busy clients, but not idle ones or the operator who requested it', async () => {
  const [busy, idle] = [await clientOf('n2'), await clientOf('n2')];
  const [failover, resume] = [await clientOf('n2'), await clientOf('n2')];
  for (const client of [busy, failover, resume]) await client.query('begin');
  await failover.query('select pgkeeper.failover_here()');
  await resume.query('select pg_advisory_lock_shared($1, 1)', [resumeLockClass]);
  const session = await sessionTo('n2', 'n2');
  await session.answer({ kind: 'end-sessions' });
  await assert.rejects(busy.query('select'));
  for (const client of [idle, failover, resume]) await client.query('select');
});

test('an election spares the sessions of commands on a standby, but not those of other roles with their name', async () => {
  await servers.master.query('create role impostor login');
  const impostor = await until('the role has replicated', () => servers.get('n2').connect('impostor'));
  const [status, check, onMaster] = [await clientOf('n2'), await clientOf('n2'), await clientOf('n1')];
  for (const client of [impostor, status, onMaster])
    await client.query('set application_name = pgkeeper; begin');
  await check.query(`set application_name = 'pgkeeper check'; begin`);
  for (const name of ['n2', 'n1']) await (await sessionTo(name, 'n2')).answer({ kind: 'end-sessions' });
  for (const client of [impostor, onMaster]) await assert.rejects(client.query('select'));
  for (const client of [status, check]) await client.query('select');
});

test('a failover request does not end a pause that is newer than the cluster state the operator saw (I29)', async () => {
  const request = { target: 'n2', acceptLoss: false, timeoutMs: 5000, epoch: 1, pausedVersion: 0 };
  await assert.rejects(requestFailover(await clientOf('n2'), request), /has changed meanwhile/);
  assert.equal(await lockCount('n2'), 0);
});

test('failover_here(true) warns about the unfenced master, only during a pause', async () => {
  const operator = await clientOf('n2');
  const warnings: unknown[] = [];
  operator.on('notice', ({ severity, message }) => severity === 'WARNING' && warnings.push(message));
  await pause(true);
  await operator.query('select pgkeeper.failover_here(false)');
  await operator.query('select pgkeeper.failover_here(true)');
  await pause(false);
  await operator.query('select pgkeeper.failover_here(true)');
  assert.equal(warnings.length, 1);
  assert.match(String(warnings[0]), /the master was not fenced/);
});

describe('a standby whose master is gone', { concurrency: false }, () => {
  test('can read its registry while a lock of the dead master is held on a registry table (B7)', async () => {
    const locker = await clientOf('n1');
    await locker.query('begin; lock table pgkeeper.node_info, pgkeeper.events in access exclusive mode');
    await servers.master.query('checkpoint');
    await until('the lock is replayed', async () => {
      const rows = await servers
        .get('n2')
        .query(`select from pg_locks where mode = 'AccessExclusiveLock' and locktype = 'relation'`);
      return rows.length > 0;
    });
    servers.master.kill();
    const session = await sessionTo('n2', 'n2');
    const poll = await session.answer({ kind: 'observe' });
    assert.equal(poll.kind === 'observed' && poll.observation.registry?.master, 'n1');
    assert.equal(await session.isGranted(), true);
  });

  test('is promoted although an old query blocks its replay (B6)', async () => {
    await startKilled(servers.master);
    await servers.master.query('create table t as select generate_series(1, 1000) as i');
    await servers.untilStreaming('n2');
    await servers.get('n2').changeSettings({ max_standby_streaming_delay: '-1' });
    const reader = await clientOf('n2');
    await reader.query('begin isolation level repeatable read; select count(*) from t');
    await servers.master.query('delete from t');
    await servers.master.query('vacuum t');
    const isBehind = async () => {
      const [row] = await servers
        .get('n2')
        .query<{ behind: boolean }>('select pg_last_wal_replay_lsn() < pg_last_wal_receive_lsn() as behind');
      return row?.behind;
    };
    await until('replay waits for the query', isBehind);
    servers.master.kill();
    assert.equal(await isBehind(), true);
    const session = await sessionTo('n2', 'n2');
    await session.answer({ kind: 'end-sessions' });
    await session.answer({
      kind: 'promote',
      conninfo: 'fallback_application_name=pgkeeper:2',
      names: null,
    });
    const poll = () => session.answer({ kind: 'observe', wait: { kind: 'writable' } });
    await until('n2 is writable', async () => {
      const answer = await poll();
      return answer.kind === 'observed' && !answer.observation.inRecovery;
    });
  });
});
