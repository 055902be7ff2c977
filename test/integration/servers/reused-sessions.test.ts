/** A poll reuses its session, and that session neither hides an outage nor holds anything up. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { queryWithTimeout } from '../../../src/postgres/client/connect.js';
import { classifyFailure } from '../../../src/postgres/client/failure.js';
import { withReusedClient } from '../../../src/postgres/client/reused-sessions.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
before(() => servers.create(['n1']));
after(() => servers.remove());

const optionsOf = (applicationName: string) => ({ applicationName, connectTimeoutMs: 5000 });

/** Polls, and returns the process that answered. Each `name` has a session of its own. */
function poll(name: string, conninfo = servers.master.conninfo()): Promise<number> {
  return withReusedClient(conninfo, optionsOf(name), async (client) => {
    return (await client.query('select pg_backend_pid() as pid')).rows[0].pid;
  });
}

test('polls share a session, but not one on which the work has failed', async () => {
  const pids = [await poll('shared'), await poll('shared'), await poll('shared')];
  assert.ok(new Set(pids).size < pids.length, String(pids));
  await assert.rejects(
    withReusedClient(servers.master.conninfo(), optionsOf('shared'), (client) =>
      client.query('select 1 / 0'),
    ),
  );
  assert.ok(!pids.includes(await poll('shared')));
});

test('a long query is prepared once, and still sees changes; several statements are not prepared', async () => {
  const sql = `select current_setting('work_mem') as memory /* ${'-'.repeat(400)} */`;
  await withReusedClient(servers.master.conninfo(), optionsOf('prepared'), async (client) => {
    for (const memory of ['5MB', '6MB']) {
      await queryWithTimeout(client, `${sql}; set work_mem = '${memory}'`, [], 5000);
      assert.deepEqual((await queryWithTimeout(client, sql, [], 5000)).rows, [{ memory }]);
    }
    assert.deepEqual((await client.query('select statement from pg_prepared_statements')).rows, [
      { statement: sql },
    ]);
  });
});

test('a session that has ended, or that is silent, is replaced without a failure', async () => {
  const ended = await poll('replaced');
  process.kill(ended, 'SIGTERM');
  const silent = await poll('replaced');
  assert.notEqual(silent, ended);
  process.kill(silent, 'SIGSTOP');
  try {
    assert.notEqual(await poll('replaced'), silent);
  } finally {
    process.kill(silent, 'SIGCONT');
  }
});

test('polls that go on do not keep a database from being dropped', async () => {
  await servers.master.query('create database polled');
  const conninfo = servers.master.conninfo('postgres', 'polled');
  await poll('dropped', conninfo);
  let isOver = false;
  const dropped = servers.master.query('drop database polled').finally(() => {
    isOver = true;
  });
  for (; !isOver; await delay(100)) await poll('dropped', conninfo).catch(() => null);
  await dropped;
  await assert.rejects(
    poll('dropped', conninfo),
    (error) => classifyFailure(error).kind === 'missing-database',
  );
});

test('an idle session does not keep the process alive', async () => {
  const module = new URL('../../../src/postgres/client/reused-sessions.js', import.meta.url);
  const script = `const { withReusedClient } = await import('${module}');
    await withReusedClient(process.argv[1], ${JSON.stringify(optionsOf('idle'))}, async (client) => {
      process.once('beforeExit', () => console.log(client.connection.stream.writable ? 'open' : 'closed'));
    });`;
  const args = ['--input-type=module', '-e', script, servers.master.conninfo()];
  assert.equal((await promisify(execFile)(process.execPath, args)).stdout, 'open\n');
});

test('a smart shutdown ends, and the next poll finds the server down', async () => {
  await poll('stopped');
  await servers.master.stop('smart');
  await assert.rejects(poll('stopped'), (error) => classifyFailure(error).kind === 'refused');
});
