/** Workers at rest poll less, and put off their jobs. A command, a reload, a shutdown and a crash still find them ready. */

import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { stillMs } from '../../../src/jobs/feature.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/server-pair.js';

const cluster = new InstalledCluster({
  nodes: 3,
  installation,
  program,
  syncNames: 'ANY 1 (*)',
  settings: gateSettings(gateFolder(installation) ?? assert.fail(whyNoGate)),
});
before(() => cluster.create());
after(() => cluster.remove());

/** Only a standby's worker at rest sends an empty query. */
async function isResting({ name, server }: TestNode) {
  const sql = `select from pg_stat_activity where application_name = 'pgk standby:connected ${name}' and query = ''`;
  return (await server.poll(sql)).length > 0;
}

/** The jobs are put off after one more run. */
async function untilJobsRest() {
  const master = await cluster.master();
  for (const node of cluster.nodes.filter((one) => one !== master))
    await until(`the worker of ${node.name} rests`, () => isResting(node), 60_000, 300);
  await delay(3000);
}

cluster.step('a reload by hand reaches the worker within the ten seconds of the manual', async () => {
  await untilJobsRest();
  const { server } = cluster.node('n2');
  appendFileSync(join(server.dataDirectory, 'postgresql.conf'), 'pg_keeper.priority = 77\n');
  await server.query('select pg_reload_conf()');
  const sql = `select from pg_stat_activity where application_name like 'pgkeeper T=% priority=77 %'`;
  await until('the worker shows the new priority', async () => (await server.poll(sql)).length > 0, 10_000);
});

cluster.step('commands need not wait for the jobs that were put off', async () => {
  const master = cluster.node('n1');
  await untilJobsRest();
  await cluster.run(master, 'set', 'work_mem=17MB', '--timeout', `${stillMs / 3000}s`);
  for (const { server } of cluster.nodes)
    assert.deepEqual(await server.query('show work_mem'), [{ work_mem: '17MB' }]);
  await untilJobsRest();
  const startOf = () => cluster.node('n3').server.query('select pg_postmaster_start_time()');
  const old = await startOf();
  await cluster.run(master, 'restart', 'n3');
  assert.notDeepEqual(await startOf(), old);
});

cluster.step("a standby's smart shutdown is noticed, and ends the rest", async () => {
  const [n2, n3] = [cluster.node('n2'), cluster.node('n3')];
  await untilJobsRest();
  n3.server.beginSmartShutdown();
  await until('the sessions of the workers do not keep n3 up', () => !n3.server.isRunning());
  await until('the worker of n2 polls again', async () => !(await isResting(n2)));
  for (let sample = 0; sample < 10; sample++) {
    assert.equal(await isResting(n2), false);
    await delay(200);
  }
  await n3.server.start();
  await cluster.untilSettled('n1');
});

cluster.step('a switchover need not wait for the jobs that were put off', async () => {
  await untilJobsRest();
  await cluster.run(cluster.node('n1'), 'switchover', 'n2', '--timeout', `${stillMs / 1500}s`);
  assert.equal((await cluster.master())?.name, 'n2');
});

cluster.step('a rest causes no event, and a crash in it loses nothing', async () => {
  const master = cluster.node('n2');
  await untilJobsRest();
  const since = Date.now();
  await delay(6000);
  assert.deepEqual(
    cluster.nodes.flatMap(({ worker }) => worker.decisions(since).map(({ reason }) => reason)),
    [],
  );
  await master.server.query('create table last_write as select 1 as id');
  master.server.kill();
  const successor = await cluster.untilMaster(master);
  assert.deepEqual(await successor.server.query('table last_write'), [{ id: 1 }]);
  await untilJobsRest();
});

cluster.step('a reload by hand reaches the worker of the master that crashed', async () => {
  const { server, worker } = cluster.node('n2');
  await until(
    'n2 is back as a standby',
    async () => (await server.poll('select where pg_is_in_recovery()')).length > 0,
    60_000,
  );
  await server.query('alter system set pg_keeper.keepalive_count = 9');
  await server.query('select pg_reload_conf()');
  await until('the worker has the new settings', () => worker.log().includes('"keepaliveCount":9'), 10_000);
});
