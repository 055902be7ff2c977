/** What an operator sees of a master from `init` whose logins wait, whose lease nearly ends, or whose postmaster fails. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { parseTarget } from '../../../src/postgres/client/connect.js';
import { pingPostmaster } from '../../../src/postgres/client/ping.js';
import { PostmasterProgress } from '../../../src/process/postmaster-progress.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { installation } from '../../support/failover-cluster.js';
import { fetchWith, tokenIn } from '../../support/http-token.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { blockLogins } from '../../support/server-load.js';

const listen = async () => ({ 'pg_keeper.http_listen': `127.0.0.1:${await freePort('127.0.0.1')}` });
const settingsOf = { n1: await listen(), n2: await listen(), n3: await listen() };
const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)', settingsOf });
before(() => cluster.create());
after(() => cluster.remove());

const run = async (node: string, ...args: readonly string[]) =>
  (await cluster.run(cluster.node(node), ...args).catch(({ stdout }) => String(stdout))).replace(/\s+/g, ' ');
async function metrics(): Promise<string> {
  const token = await tokenIn(cluster.node('n1').server.dataDirectory);
  return (await fetchWith(token, `http://${settingsOf.n1['pg_keeper.http_listen']}/metrics`)).text();
}

test('a master whose logins wait for DROP DATABASE stays', async () => {
  const { server, worker } = cluster.node('n1');
  await blockLogins(server, 2);
  assert.doesNotMatch(worker.log(), /server-frozen|guard-ends-server/);
  assert.equal((await cluster.master())?.name, 'n1');
});

test('status, an event and a metric show slow logins, until they end', async () => {
  const { server } = cluster.node('n1');
  const session = await server.connect();
  const delayLogins = async (seconds: number) => {
    await session.query(`alter system set pre_auth_delay = ${seconds}`);
    await session.query('select pg_reload_conf()');
  };
  try {
    await delayLogins(7);
    await until(
      'status shows it',
      async () => /n1 is overloaded/.test(await run('n2', 'status')),
      60_000,
      1000,
    );
    assert.match(await metrics(), /^pgkeeper_server_overloaded\S* 1$/m);
    await delayLogins(15);
    assert.match(await run('n1', 'status'), /n1 is overloaded/);
  } finally {
    await delayLogins(0).finally(() => session.end());
  }
  await until('it has ended', async () => !/overloaded/.test(await run('n2', 'status')), 60_000, 2000);
  assert.match(await metrics(), /^pgkeeper_server_overloaded\S* 0$/m);
  assert.match(await run('n1', 'events'), /is overloaded: a login has waited/);
});

test('check names the T that a stall would have needed, until its command has run', async () => {
  const master = cluster.node('n1');
  const standbys = cluster.nodes.slice(1).map(({ server }) => server);
  for (const server of standbys) server.freeze();
  await delay(2100);
  for (const server of standbys) server.thaw();
  const advice = /would have left enough margin.*? pgkeeper set (\S+)/;
  const [, change = ''] = await until('check warns', async () => advice.exec(await run('n1', 'check')));
  await cluster.run(master, 'set', change);
  assert.doesNotMatch(await cluster.run(master, 'check'), /enough margin/);
});

test('neither /proc nor a ping shows progress of a stopped postmaster', async () => {
  const { server } = cluster.node('n3');
  const progress = new PostmasterProgress(() => server.dataDirectory);
  const ping = (timeoutMs: number) => pingPostmaster(parseTarget(server.conninfo()), timeoutMs);
  await until('both show progress', async () => (await ping(5000)) && progress.isEvident());
  server.signalPostmaster('SIGSTOP');
  assert.deepEqual([await ping(500), progress.isEvident()], [false, false]);
  server.signalPostmaster('SIGCONT');
});

test('a dead postmaster is fenced at once, although none of its backends exits', async () => {
  await cluster.untilSettled('n1');
  const { server, worker } = cluster.node('n1');
  const since = Date.now();
  server.freeze();
  server.signalPostmaster('SIGKILL');
  await worker.untilDecision('server-retired', since);
  assert.match(worker.log(), /the postmaster has died/);
  assert.doesNotMatch(worker.log(), /server-frozen|guard-ends-server/);
  await until('another node is master', async () => /n[23]/.test((await cluster.master())?.name ?? ''));
});
