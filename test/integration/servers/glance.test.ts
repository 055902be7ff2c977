/** A glance repeats a poll only while a new one would show the same. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import type { Observation } from '../../../src/core/model/types.js';
import { runCommand } from '../../../src/postgres/voting/commands.js';
import type { SessionContext } from '../../../src/postgres/voting/session-context.js';
import { staleNotice } from '../../../src/postgres/voting/stale-notice.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { ServerPair } from '../../support/server-pair.js';
import { contextOf } from '../../support/session-context.js';

const pair = new ServerPair();
const clients: pg.Client[] = [];
before(() => pair.create());
after(async () => {
  await Promise.all(clients.map((client) => client.end()));
  await pair.remove();
});

async function sessionNamed(server: TestServer, name: string) {
  const client = await server.connect();
  clients.push(client);
  await client.query(`select set_config('application_name', $1, false)`, [name]);
  return client;
}

const workerOn = async (server: TestServer) =>
  contextOf(await sessionNamed(server, ''), {
    applicationName: () => 'pgk standby:connected n9',
    schemaKnown: false,
  });

const glance = (session: SessionContext) => runCommand(session, { kind: 'observe', isGlance: true }, 5000);

async function poll(session: SessionContext) {
  const answer = await runCommand(session, { kind: 'observe' }, 5000);
  return answer.kind === 'observed' ? answer.observation : assert.fail(answer.kind);
}

/** As a resting worker does, until a glance repeats the poll. */
const settle = (session: SessionContext) =>
  until('a glance repeats the poll', async () => {
    const answer = await glance(session);
    if (answer.kind === 'observed')
      return answer.isRepeated ? answer.observation : assert.fail('a glance has polled');
    await poll(session);
    return null;
  });

const withoutAges = ({ birthAgeMs: _, workers, walReceiver, ...rest }: Observation) => ({
  ...rest,
  workers: workers.map(({ name }) => name),
  walReceiver: walReceiver?.status,
});

const onMaster = (sql: string) => () => pair.master.query(sql);
const changes: readonly (readonly [
  string,
  'master' | 'standby',
  (server: TestServer) => Promise<unknown>,
])[] = [
  ['a commit', 'master', onMaster('insert into t values (1)')],
  ['a commit', 'standby', onMaster('insert into t values (2)')],
  ['a reload', 'standby', (server) => server.changeSettings({ 'pg_keeper.priority': '7' })],
  ['a slot', 'standby', (server) => server.query(`select pg_create_physical_replication_slot('s')`)],
  ["a worker's session", 'master', (server) => sessionNamed(server, 'pgk fenced n8')],
  ['a notice', 'standby', (server) => sessionNamed(server, staleNotice)],
  ['a paused replay', 'standby', (server) => server.query('select pg_wal_replay_pause()')],
  ['a resumed replay', 'standby', (server) => server.query('select pg_wal_replay_resume()')],
  ['a new stream', 'master', onMaster('select pg_terminate_backend(pid) from pg_stat_replication')],
];

for (const [what, role, change] of changes)
  test(`${what} on the ${role} ends the repetition`, async () => {
    await pair.untilReplayed();
    const [resting, polling] = [await workerOn(pair[role]), await workerOn(pair[role])];
    await poll(polling);
    const old = withoutAges(await settle(resting));
    await change(pair[role]);
    await until('a poll shows it', async () => !isDeepStrictEqual(withoutAges(await poll(polling)), old));
    assert.deepEqual(await glance(resting), { kind: 'renewed' });
    await until('the repeated poll is current', async () => {
      assert.deepEqual(withoutAges(await settle(resting)), withoutAges(await poll(polling)));
      return true;
    });
  });

test('a repeated poll has the present ages', async () => {
  const other = await sessionNamed(pair.standby, 'pgk master:connected n7');
  const session = await workerOn(pair.standby);
  const silenceIn = ({ workers }: Observation) =>
    workers.find(({ name }) => name === 'n7')?.silentMs ?? assert.fail();
  const first = await settle(session);
  await delay(1000);
  const later = await settle(session);
  assert.ok(silenceIn(later) >= 1000 && later.birthAgeMs >= first.birthAgeMs + 900);
  await other.query('');
  assert.ok(silenceIn(await settle(session)) < silenceIn(later), 'an empty query counts as a contact');
});

test("a command's statement and a waiting commit count as changes", async () => {
  const command = await sessionNamed(pair.master, 'pgkeeper');
  const session = await workerOn(pair.master);
  await settle(session);
  await command.query('select');
  assert.deepEqual(await glance(session), { kind: 'renewed' });
  await pair.master.changeSettings({ synchronous_standby_names: 'nobody' });
  await until('the name is in force', async () => (await poll(session)).names === 'nobody');
  const waiting = command.query('insert into t values (3)');
  await until('the resting worker sees the waiting commit', async () => {
    const answer = await glance(session);
    return (answer.kind === 'observed' ? answer.observation : await poll(session)).oldestCommit;
  });
  await pair.master.changeSettings({ synchronous_standby_names: '' });
  await waiting;
});
