/** The commands of an election on a remote voter: each takes one round trip, and may wait on the server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { after, afterEach, before, test } from 'node:test';
import type pg from 'pg';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import type { Command } from '../../../src/core/model/effects.js';
import { loadTriggersBlock } from '../../../src/postgres/voting/dry-run.js';
import { waitingQueryOf } from '../../../src/postgres/voting/waiting.js';
import { until } from '../../../src/testbed/until.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { VoteSession } from '../../support/vote-session.js';

const servers = new RegistryServers();
const cleanups: (() => unknown)[] = [];
const longMs = 60_000;

before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.add('n1', servers.master.conninfo());
  await servers.untilStreaming('n2');
  await servers.add('n2', servers.get('n2').conninfo());
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});
after(() => servers.remove());

async function sessionOn(conninfo: string, worker: string) {
  const session = await new VoteSession(worker, longMs).opened(conninfo);
  cleanups.push(() => session.end());
  return session;
}

/** A proxy that counts how often the client sends again after it has got an answer. */
async function countingProxy(name: string) {
  const server = servers.get(name);
  const counted = { conninfo: '', roundTrips: 0 };
  const proxy = createServer((client) => {
    const backend = connect(server.port, server.host);
    let isAnswered = true;
    client.on('data', () => {
      counted.roundTrips += Number(isAnswered);
      isAnswered = false;
    });
    backend.on('data', () => {
      isAnswered = true;
    });
    for (const [from, to] of [
      [client, backend],
      [backend, client],
    ] as const)
      from.on('error', () => to.destroy()).pipe(to);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => proxy.close());
  const { port } = proxy.address() as { port: number };
  counted.conninfo = withKeywords(server.conninfo(), { host: '127.0.0.1', port: String(port) });
  return counted;
}

const shown = async (name: string, setting: string) =>
  (await servers.get(name).query<{ value: string }>(`select current_setting('${setting}') as value`))[0]
    ?.value ?? '';

const untilSleeping = (name: string) =>
  until('a statement waits on the server', async () =>
    (await servers.get(name).query(`select from pg_stat_activity where wait_event = 'PgSleep'`)).at(0),
  );

test('a poll, a vote, re-pointing, a renewal and a release take one round trip each', async () => {
  const proxy = await countingProxy('n2');
  const session = await sessionOn(proxy.conninfo, 'n3');
  await session.answer({ kind: 'observe' });
  const { host, port } = servers.master;
  const commands: [Command, string][] = [
    [{ kind: 'observe' }, 'observed'],
    [{ kind: 'try-vote', nodes: [] }, 'vote'],
    [{ kind: 'follow', conninfo: await shown('n2', 'primary_conninfo'), slots: [] }, 'done'],
    [{ kind: 'observe', wait: { kind: 'streaming', host, port } }, 'observed'],
    [{ kind: 'renew' }, 'renewed'],
    [{ kind: 'release', resigns: false, noticeTo: null }, 'released'],
  ];
  for (const [command, expected] of commands) {
    const before = proxy.roundTrips;
    const event = await session.ask(command, command.kind === 'release' ? 'no' : 'ask');
    assert.ok(event.kind === 'answer');
    assert.equal(event.answer.kind, expected);
    if (event.answer.kind === 'vote') assert.equal(event.answer.granted, true);
    assert.equal(proxy.roundTrips - before, 1, command.kind);
  }
});

test('re-pointing changes nothing on a server that has left recovery', async () => {
  const session = await sessionOn(servers.master.conninfo(), 'n2');
  const event = await session.ask({ kind: 'follow', conninfo: 'host=elsewhere', slots: [] });
  assert.ok(event.kind === 'session-lost');
  assert.match(event.detail, /no longer in recovery/);
  await until('the backend has ended', async () => {
    const sessions = await servers.master.query(
      `select from pg_stat_activity where application_name like 'pgk %'`,
    );
    return sessions.length === 0;
  });
  const written = await servers.master.query(
    `select name from pg_file_settings where name in ('primary_conninfo', 'wal_retrieve_retry_interval')
      and sourcefile like '%auto.conf'`,
  );
  assert.deepEqual(written, []);
});

test('a request that waits for a vote gets it when the holder frees it', async () => {
  const [holder, candidate] = [
    await sessionOn(servers.master.conninfo(), 'n1'),
    await sessionOn(servers.master.conninfo(), 'n2'),
  ];
  assert.equal(await holder.isGranted(), true);
  const refused = await candidate.answer({ kind: 'try-vote', nodes: [], waitMs: 10 });
  assert.ok(refused.kind === 'vote' && !refused.granted);
  const waiting = candidate.answer({ kind: 'try-vote', nodes: ['n1'], waitMs: longMs });
  await untilSleeping('n1');
  await holder.answer({ kind: 'release', resigns: true, noticeTo: null });
  const vote = await waiting;
  assert.ok(vote.kind === 'vote' && vote.granted);
  assert.deepEqual(vote.resigned, ['n1']);
  assert.equal(await holder.isGranted(), false);
});

test('a wait on the server ends when the standby has flushed the WAL', async () => {
  const client = await servers.master.connect();
  cleanups.push(() => client.end());
  const [{ next } = { next: '' }] = await servers.master.query<{ next: string }>(
    'select (pg_current_wal_insert_lsn() + 100000)::text as next',
  );
  const waiting = client.query(
    waitingQueryOf({ kind: 'flushed', lsn: parseLsn(next), count: 1 }, 10 * longMs),
  );
  await untilSleeping('n1');
  await servers.master.query(`select pg_logical_emit_message(true, 'test', repeat(' ', 100000))`);
  assert.ok((await waiting).rows[0].looks > 1);
});

test('a wait on the server ends when the standby streams from the awaited server', async () => {
  const [standby, { host, port }] = [servers.get('n2'), servers.master];
  const conninfo = await shown('n2', 'primary_conninfo');
  const session = await sessionOn(standby.conninfo(), 'n1');
  await session.answer({ kind: 'follow', conninfo: '' });
  await until(
    'n2 has no WAL receiver',
    async () => (await standby.query('select from pg_stat_wal_receiver')).length === 0,
  );
  const client = await standby.connect();
  cleanups.push(() => client.end());
  // The statement does not sleep if it begins while the startup process is awake.
  const waiting = until('the wait has slept', async () => {
    const { rows } = await client.query(waitingQueryOf({ kind: 'streaming', host, port }, 10 * longMs));
    return rows[0].looks > 1;
  });
  await untilSleeping('n2');
  await session.answer({ kind: 'follow', conninfo });
  await waiting;
  assert.deepEqual(await standby.query('select sender_port from pg_stat_wal_receiver'), [
    { sender_port: port },
  ]);
});

test("the registry's triggers can be loaded in advance on a standby, and no setting stays changed", async () => {
  const client = await servers.get('n2').connect();
  cleanups.push(() => client.end());
  const settings = async () =>
    (await client.query('show lock_timeout; show synchronous_commit')) as unknown as pg.QueryResult[];
  const before = (await settings()).map(({ rows }) => rows);
  await client.query(`do $$ ${loadTriggersBlock} $$`);
  assert.deepEqual(
    (await settings()).map(({ rows }) => rows),
    before,
  );
});
