/** `pgkeeper rebuild` and `pgkeeper.rebuild()` on a cluster from `init` and `join`, after a failover. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { bareControl } from '../../../src/process/bare-control.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { untilAllVote } from '../../support/failover-cluster.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
let [master, standby, other] = [] as unknown as [TestNode, TestNode, TestNode];

const inData = (name: string) => join(standby.server.dataDirectory, name);
const mark = () => writeFileSync(inData('base/evidence'), '');
const isMarked = () => existsSync(inData('base/evidence'));
const request = (name: string) => master.server.query('select pgkeeper.rebuild($1)', [name]);
const untilState = (state: string) =>
  until(
    `the request is ${state}`,
    async () =>
      (await master.server.poll('select detail from pgkeeper.rebuilds where state = $1', [state]))[0],
    90_000,
    200,
  );

before(async () => {
  await cluster.create();
  await untilAllVote(cluster, 'n1');
  cluster.node('n1').server.kill();
  master = await cluster.untilMaster(cluster.node('n1'));
  await cluster.untilSettled(master.name);
  [standby, other] = cluster.nodes.filter((node) => node !== master) as [TestNode, TestNode];
});
after(() => cluster.remove());

cluster.step('the master, an unknown name and a role without the right are refused', async () => {
  await assert.rejects(request(master.name), /is the master/);
  await assert.rejects(request('n9'), /n9/);
  await assert.rejects(
    master.server.query(`set role pg_monitor; select pgkeeper.rebuild('n1')`),
    /permission denied/,
  );
});

cluster.step('the command works from another standby, and shows the progress', async () => {
  mark();
  await until('all nodes vote', () => cluster.run(other, 'rebuild', standby.name, '--dry-run'));
  assert.deepEqual(await master.server.query('table pgkeeper.rebuilds'), []);
  // The copy waits for its checkpoint. Otherwise it may end between two reports of its progress.
  const [checkpointer] = await master.server.query(
    `select pid from pg_stat_activity where backend_type = 'checkpointer'`,
  );
  process.kill(checkpointer?.['pid'], 'SIGSTOP');
  const rebuilding = cluster.attempt(other, 'rebuild', standby.name, '--yes');
  const sql = `select pg_sleep(1.5) from pgkeeper.rebuilds where detail like 'copying %'`;
  await until(
    'the copy is reported',
    async () => (await master.server.query(sql)).length > 0,
    30_000,
    200,
  ).finally(() => process.kill(checkpointer?.['pid'], 'SIGCONT'));
  const { code, text } = await rebuilding;
  assert.equal(code, 0, text);
  assert.match(text, /no other node can become master.*n1: copying .* n1 streams again/);
  assert.equal(isMarked(), false);
  assert.deepEqual(await master.server.query('table pgkeeper.requests'), []);
  await cluster.untilSettled(master.name);
});

cluster.step('the worker refuses while the majority needs its server', async () => {
  mark();
  await cluster.switchOff(other);
  await assert.rejects(request(other.name), /is not connected/);
  await request(standby.name);
  assert.match((await untilState('refused'))['detail'], /would hold 1 of 3 votes/);
  assert.ok(isMarked());
  other.worker.start();
  await cluster.untilSettled(master.name);
});

cluster.step('one request is open at a time; it blocks no switchover, and expires with it', async () => {
  await until('all nodes vote', () => cluster.run(master, 'rebuild', standby.name, '--dry-run'));
  standby.worker.freeze();
  await request(standby.name).finally(() => standby.worker.kill());
  await assert.rejects(request(other.name), /only one rebuild/);
  await cluster.run(master, 'switchover', other.name);
  [master, other] = [other, master];
  standby.worker.start();
  await untilState('expired');
  assert.ok(isMarked());
  await cluster.untilSettled(master.name);
});

cluster.step('beside a server that accepts no sessions yet, the command asks another node', async () => {
  await cluster.switchOff(standby);
  const file = inData('postgresql.auto.conf');
  const settings = readFileSync(file, 'utf8');
  writeFileSync(file, `${settings}hot_standby = off\n`);
  await bareControl(() => standby.server.dataDirectory).start(30_000, 'standby');
  const { code, text } = await cluster.attempt(standby, 'status');
  assert.match(text, /not accepting connections.*Showing the view of/);
  assert.equal(code, 3);
  writeFileSync(file, settings);
});

cluster.step('data that cannot start are replaced, and kept', async () => {
  await cluster.switchOff(standby);
  writeFileSync(inData('backup_label'), 'damaged');
  standby.worker.start();
  await cluster.untilPrinted(master, 'status', /pgkeeper rebuild n1/);
  const { code, text } = await cluster.attempt(standby, 'rebuild', standby.name, '--yes');
  assert.equal(code, 0, text);
  assert.ok(existsSync(join(/the old data are in (\S+),/.exec(text)?.[1] ?? '', 'base/evidence')), text);
  await cluster.untilSettled(master.name);
});
