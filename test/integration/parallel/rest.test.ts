/** Workers at rest send heartbeats in place of most polls, and still notice a shutdown and a crash. */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
before(() => cluster.create());
after(() => cluster.remove());

/** The standbys whose last statement on that server was a heartbeat. */
async function restingOn({ server }: TestNode): Promise<number> {
  const sql = `select from pg_stat_activity
    where application_name ~ '^pgk standby:' and query = 'select pg_backend_pid() as pid'`;
  return (await server.poll(sql)).length;
}

const untilRest = (master: TestNode) =>
  until('both standbys rest', async () => (await restingOn(master)) === 2, 90_000, 200);

cluster.step("a standby's smart shutdown is noticed at rest, and ends the rest", async () => {
  const [n1, n3] = [cluster.node('n1'), cluster.node('n3')];
  await untilRest(n1);
  n3.server.signalPostmaster('SIGTERM');
  await until('the sessions of the workers do not keep n3 up', () => !n3.server.isRunning());
  await until('n2 polls again', async () => (await restingOn(n1)) === 0);
  for (let sample = 0; sample < 10; sample++) {
    await delay(200);
    assert.equal(await restingOn(n1), 0);
  }
  await n3.server.start();
  await cluster.untilSettled('n1');
});

cluster.step('a crash at rest leads to a failover without a loss, and to a new rest', async () => {
  const n1 = cluster.node('n1');
  await untilRest(n1);
  await n1.server.query('create table last_write as select 1 as id');
  n1.server.kill();
  const master = await cluster.untilMaster(n1);
  assert.deepEqual(await master.server.query('table last_write'), [{ id: 1 }]);
  await untilRest(master);
});
