/** The main path of `pgkeeper run`, with three plain processes on loopback. */

import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { readPidFile } from '../../../src/process/pid-file.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { program } from '../../support/command-line.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { olderProgram } from '../../support/older-program.js';
import { RunCluster } from '../../support/run-cluster.js';
import type { RunNode } from '../../support/run-node.js';
import { installation } from '../../support/setup-host.js';

describe('pgkeeper run', { concurrency: false }, () => {
  const cluster = new RunCluster();

  before(() =>
    cluster.prepare(() => ({
      PGKEEPER_SETTINGS_FILE: cluster.file('settings', 'work_mem = 5MB\n'),
      PGKEEPER_HBA_FILE: cluster.file('rules', 'host all postgres 127.0.0.1/32 trust\n'),
    })),
  );

  after(() => cluster.remove());

  cluster.step('the first node creates the cluster, and the others join', async () => {
    const [n1, n2] = cluster.nodes;
    for (const node of cluster.nodes) void node.start();
    await cluster.inService();
    // The superuser is named after the owner of the data directory.
    if ((await n1.server.query(`select from pg_roles where rolname = 'postgres'`)).length === 0)
      await n1.server.query('create role postgres superuser login');
    await n1.server.query(`create table ${writesTable} (id bigint primary key)`);
    cluster.writer.start();
    assert.equal(await cluster.whole(), n1);
    await cluster.untilStreamingBySlot(n1);
    await succeeds(cluster.command(n2, 'check'));
    for (const node of cluster.nodes) assert.equal(await node.answers('/metrics'), 401);
  });

  cluster.step(
    'a changed file is applied unless it is faulty, and a dead worker comes back without a failover',
    async () => {
      const [n1, n2] = cluster.nodes;
      const memory = async (node: RunNode) => (await node.server.query('show work_mem'))[0].work_mem;
      cluster.file('settings', 'work_mem = much\n');
      await n2.shows(/has not applied its settings file.*work_mem/);
      assert.equal(await memory(n2), '5MB');
      cluster.file('settings', 'work_mem = 6MB\n');
      for (const node of cluster.nodes)
        await until('the setting is in force', async () => (await memory(node)) === '6MB');
      const started = await n1.server.query('select pg_postmaster_start_time()');
      n1.killWorker();
      await n1.shows(/the worker has ended \(SIGKILL\)/);
      // The new worker is still loading, and must not die of this.
      n1.reload();
      await n1.shows(/the worker has ended \(SIGKILL\).*lease-kept/s);
      assert.doesNotMatch(n1.lastLog, /has ended \(SIGHUP\)/);
      assert.equal(await cluster.whole(), n1);
      assert.deepEqual(await n1.server.query('select pg_postmaster_start_time()'), started);
    },
  );

  cluster.step('a new password is used as soon as the role has it', async () => {
    const [n1] = cluster.nodes;
    cluster.file('password', 'a new secret\n');
    await n1.shows(/no server accepts the password of --password-file yet/);
    await n1.server.query(`alter role pgkeeper password 'a new secret'`);
    for (const node of cluster.nodes) await node.shows(/the password has changed/);
  });

  cluster.step('a killed master comes back as a standby', async () => {
    const [n1] = cluster.nodes;
    await n1.kill();
    void n1.start();
    await n1.shows(/it starts as a standby/);
    await cluster.whole();
  });

  cluster.step("a plain kill of the master's postmaster ends in a failover", async () => {
    const master = await cluster.whole();
    process.kill(readPidFile(master.server.data).pid ?? assert.fail(), 'SIGTERM');
    await master.shows(/shutdown-escalated.*server-retired/s);
    await cluster.whole();
  });

  cluster.step(
    'a volume of an unknown major version starts, and keeps the limits that it needs',
    async (context) => {
      const older = olderProgram(installation.major);
      context.after(() => older.end());
      const master = await cluster.whole();
      const node = cluster.nodes.find((one) => one !== master) ?? assert.fail();
      await node.kill();
      appendFileSync(join(node.server.data, 'postgresql.auto.conf'), "max_wal_senders = '40'\n");
      node.program = older.path;
      void node.start({}, '--set', 'max_wal_senders=5');
      await node.inService();
      assert.equal(await node.stop(), 0);
      node.program = program;
      void node.start();
      await cluster.whole();
    },
  );

  cluster.step('all nodes stop at once', async () => {
    assert.deepEqual(await Promise.all(cluster.nodes.map((node) => node.stop())), [0, 0, 0]);
  });
});
