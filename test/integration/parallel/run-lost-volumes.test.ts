/** Nodes of `pgkeeper run` that have lost all data create no empty cluster, unless somebody asks for one. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { environment } from '../../support/command-line.js';
import { RenderedChart, whyNoHelm } from '../../support/kubernetes-chart.js';
import { RunCluster } from '../../support/run-cluster.js';
import { installation } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

describe('the loss of all volumes', { concurrency: false }, () => {
  const cluster = new RunCluster();
  const records = (): readonly string[] =>
    readdirSync(cluster.folder).filter((name) => name.startsWith('password.created-'));
  const tables = async (): Promise<number> =>
    (await cluster.nodes[0].server.query(`select from pg_tables where tablename = 'orders'`)).length;

  before(() => cluster.prepare());
  after(() => cluster.remove());

  async function loseVolumes(): Promise<void> {
    for (const node of cluster.nodes) await node.kill();
    for (const node of cluster.nodes) node.emptyVolume();
  }

  /** The other nodes answer that they are empty, so only the first one's reason holds it back. */
  async function assertWaits(why: RegExp): Promise<void> {
    const [n1, ...others] = cluster.nodes;
    for (const node of others) await node.shows(/waiting: no peer shows data/);
    await n1.shows(why);
    await delay(2000);
    assert.doesNotMatch(n1.lastLog, /creating the cluster/);
    assert.ok(!existsSync(n1.server.data));
  }

  cluster.step('a node records its cluster at every start, as after an upgrade', async () => {
    const [n1, ...others] = cluster.nodes;
    for (const node of cluster.nodes) void node.start();
    await n1.shows(/creating the cluster/);
    for (const node of others) await node.kill();
    await n1.inService();
    await n1.server.query('create table orders ()');
    assert.equal(records().length, 1);
    await n1.stop();
    cluster.forgetCreation();
    void n1.start();
    await n1.inService();
    assert.equal(records().length, 1);
  });

  cluster.step('empty nodes wait, and a backup brings the data back', async () => {
    const [n1, ...others] = cluster.nodes;
    const backup = join(cluster.folder, 'backup');
    await n1.stop();
    renameSync(n1.server.data, backup);
    await loseVolumes();
    for (const node of cluster.nodes) void node.start();
    await assertWaits(/n1 has recorded that this cluster existed.*remove \S+password\.created-/);
    await n1.stop();
    void n1.start({}, '--from-backup', `cp -a ${backup}/. %d`);
    await n1.shows(/creating the cluster from the backup/);
    for (const node of others) await node.kill();
    await n1.inService();
    assert.equal(await tables(), 1);
    rmSync(backup, { recursive: true });
  });

  cluster.step("another node's record counts too, and its removal starts an empty cluster", async () => {
    const [n1, ...others] = cluster.nodes;
    await loseVolumes();
    for (const node of others) void node.start();
    for (const node of others) await node.shows(/waiting/);
    void n1.start({ PGKEEPER_PASSWORD_FILE: cluster.file('new-host', 'a secret\n') });
    await assertWaits(/n2 has recorded that this cluster existed/);
    cluster.forgetCreation();
    await n1.shows(/creating the cluster/);
    for (const node of others) await node.kill();
    await n1.inService();
    assert.equal(await tables(), 0);
  });

  cluster.step(
    "the chart's nodes create a cluster only while the Job of the installation runs",
    async (context) => {
      if (whyNoHelm()) return skipLoudly(context, 'no helm is installed');
      const [n1] = cluster.nodes;
      const rendered = new RenderedChart('');
      const { PGKEEPER_CREATE_ON_REQUEST = '' } = rendered.variables('postgres');
      const startEmpty = async (): Promise<void> => {
        await loseVolumes();
        for (const node of cluster.nodes) void node.start({ PGKEEPER_CREATE_ON_REQUEST });
        await assertWaits(/nobody asks for an empty cluster.*startEmpty/);
      };
      cluster.forgetCreation();
      await startEmpty();
      const [command = '', ...args] = rendered.container('create').args ?? [];
      const PATH = `${installation.binDirectory}:${process.env['PATH']}`;
      const env = environment({
        ...rendered.variables('create'),
        PATH,
        PGHOST: n1.host,
        PGPORT: `${n1.port}`,
      });
      const { stdout } = await promisify(execFile)(command, args, { env, timeout: 120_000 });
      assert.match(stdout, /The cluster exists/);
      await n1.inService();
      await startEmpty();
    },
  );
});
