/** What clients and operators see of a master without its worker, in a cluster from `init` and `join`. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { ConfiguredProxy } from '../../support/configured-proxy.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { assertStays, permitOf, untilSpared } from '../../support/permit.js';
import { installation } from '../../support/setup-host.js';
import { whyMissing } from '../../support/shipped-config.js';

const gate = gateFolder(installation);
const skip = (gate === null && whyNoGate) || whyMissing('haproxy') || whyMissing('pgbouncer-13') || false;

describe('a master without its worker', { skip }, () => {
  const settingsOf: Record<string, Record<string, string>> = {};
  const settings = gateSettings(gate ?? '');
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settings,
    settingsOf,
  });
  let proxy: ConfiguredProxy;
  let n1: TestNode;
  let n2: TestNode;
  let rows = 0;
  const untilRow = ({ server }: TestNode, sql: string) =>
    until(sql, async () => (await server.poll(sql))[0], 45_000, 500);

  /** Each row takes a new connection. */
  async function writeThroughProxies({ server }: TestNode): Promise<void> {
    for (const address of [proxy.write, proxy.pool]) {
      const client = await proxy.connect('app', address);
      const sql = 'insert into t default values returning inet_server_port() as port';
      assert.deepEqual((await client.query(sql).finally(() => client.end())).rows, [{ port: server.port }]);
      rows += 1;
    }
  }

  before(async () => {
    for (const name of ['n1', 'n2', 'n3'])
      settingsOf[name] = { 'pg_keeper.http_listen': `127.0.0.1:${await freePort('127.0.0.1')}` };
    await cluster.create();
    [n1, n2] = [cluster.node('n1'), cluster.node('n2')];
    await n1.server.query(`create role app login password 'app'; create table t (); grant all on t to app`);
    proxy = await ConfiguredProxy.create();
    await proxy.configure(n1.server.conninfo(), '--apply');
    await proxy.startHaproxy();
    await proxy.startPool();
    await writeThroughProxies(n1);
  });

  after(() => cluster.remove().finally(() => proxy?.remove()));

  cluster.step('takes new clients through the generated proxies while all workers are dead', () =>
    assertStays(n1.server, async () => {
      await Promise.all(cluster.nodes.map(({ worker }) => worker.kill()));
      for (const end = Date.now() + 45_000; Date.now() < end; await delay(1000))
        await writeThroughProxies(n1);
      await cluster.untilPrinted(n2, 'status', /n1 is master without its lease.*it stays master/);
      await cluster.run(n1, 'role', '--is', 'master', '--by-permit', n1.server.dataDirectory);
      assert.notEqual(
        (await cluster.attempt(n2, 'role', '--is', 'master', '--by-permit', n2.server.dataDirectory)).code,
        0,
      );
      for (const { worker } of cluster.nodes) worker.start();
    }),
  );

  cluster.step('is reported, refuses a move, and is replaced after worker_grace', async () => {
    await cluster.untilSettled('n1');
    await untilSpared(n1.server);
    assert.equal((await permitOf(n1.server)).graceMs, 60_000);
    await n1.worker.kill();
    await cluster.untilPrinted(n2, 'status', /n1 is master without its lease.*it is replaced in/);
    await untilRow(
      n1,
      `select from pgkeeper.events where code = 'master-without-lease' and sentence ~ 'replaced'`,
    );
    for (const node of [n1, n2])
      await untilRow(node, `select from pgkeeper.health where reason ~ 'without its lease'`);
    for (const command of ['switchover', 'failover']) {
      const { code, text } = await cluster.attempt(n2, command, 'n2');
      assert.equal(code, 4, text);
      assert.match(text, /lease/);
    }
    await assert.rejects(n1.server.query('select pgkeeper.switchover()'), { code: '55000' });
    assert.deepEqual(await n1.server.query('table pgkeeper.requests'), []);
    await writeThroughProxies(n1);
    await n1.worker.untilDecision('guard-ended-server', 0, 90_000);
    const next = await cluster.untilMaster(n1);
    await writeThroughProxies(next);
    assert.equal((await next.server.query('table t')).length, rows);
    await untilRow(next, `select from pgkeeper.history where reason = 'silent-worker'`);
  });

  cluster.step('gets only T if a load balancer needs the worker', async () => {
    const { name, server } = await cluster.untilMaster();
    await until(
      'the limit is T',
      async () => {
        await fetch(`http://${settingsOf[name]?.['pg_keeper.http_listen']}/primary`, { method: 'HEAD' });
        return (await permitOf(server)).graceMs === 5000;
      },
      30_000,
      1000,
    );
  });
});
