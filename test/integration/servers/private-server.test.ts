/** The private server of a replay, a restore, an upgrade and a first start: who reaches it, and how it ends. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { readControlFile } from '../../../src/process/control-file.js';
import {
  type PrivateServer,
  type PrivateServerOptions,
  withPrivateServer,
  withSocketFolder,
} from '../../../src/process/private-server.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { runProgram } from '../../../src/process/run-command.js';
import { installation, setupFolder } from '../../support/setup-host.js';

const { binDirectory } = installation;
const parent = setupFolder();
const folder = join(parent, 'data');
const never = new AbortController().signal;

async function run(program: string, ...args: readonly string[]): Promise<void> {
  const options = { timeoutMs: 60_000, asOwnerOf: parent };
  const { ok, output } = await runProgram(join(binDirectory, program), ['-D', folder, ...args], options);
  assert.ok(ok, output);
}

/** Also checks that neither a process nor the socket folder is left. */
async function withServer(
  options: Partial<PrivateServerOptions>,
  work: (server: PrivateServer) => Promise<unknown>,
  signal = never,
): Promise<void> {
  let used = '';
  await withSocketFolder(folder, 'test', (sockets) => {
    used = sockets;
    assert.deepEqual([statSync(sockets).uid, statSync(sockets).mode & 0o777], [statSync(folder).uid, 0o700]);
    return withPrivateServer({ name: 'it', folder, sockets, binDirectory, ...options }, async (server) => {
      await server.untilUp(signal);
      await work(server);
    });
  }).finally(() => assert.deepEqual([serverProcesses(folder), existsSync(used)], [[], false]));
}

const addressesOf = (server: PrivateServer) =>
  withClient(
    server.conninfo('admin', 'postgres'),
    { applicationName: 'test', connectTimeoutMs: 30_000 },
    async (client) => (await client.query('show listen_addresses')).rows[0].listen_addresses,
  );

before(async () => {
  await run('initdb', '--no-sync', '--username=admin', '--auth=reject');
  appendFileSync(
    join(folder, 'postgresql.auto.conf'),
    "listen_addresses = '127.0.0.1'\nlogging_collector = on\nfsync = off\n",
  );
});

after(() => rmSync(parent, { recursive: true, force: true }));

test("the server's files cannot give it a port, or take its log away", async () => {
  await withServer({}, async (server) => {
    assert.equal(await addressesOf(server), '');
    await server.shutDown();
    assert.ok(server.log.includes('LOG:  received fast shutdown request'), server.log.join('\n'));
  });
  assert.equal(readControlFile(folder).state, 'shut-down');
});

test('it stays private after a restart by pg_ctl, and is still stopped', async () => {
  await withServer({}, async (server) => {
    await run('pg_ctl', 'restart', '-w', '-l', join(parent, 'log'));
    assert.equal(await addressesOf(server), '');
  });
  assert.equal(readControlFile(folder).state, 'shut-down');
});

test('a failed start names its cause', () =>
  assert.rejects(
    withServer({ settings: { shared_preload_libraries: 'missing' } }, addressesOf),
    /it does not start: exit code 1: FATAL: {2}could not access file "missing"/,
  ));

test('a failure or a signal ends the server', async () => {
  await assert.rejects(withServer({ rejectsLogins: true }, addressesOf), /pg_hba\.conf rejects/);
  await assert.rejects(withServer({}, addressesOf, AbortSignal.abort(new Error('enough'))), /enough/);
});
