/** A cluster from `init` and `join` changes its master while it uses the commit gate and all libraries of a table. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer, writesTable } from '../../src/testbed/writer.js';
import { program } from '../support/command-line.js';
import { gateFolder, gateSettings, whyNoGate } from '../support/gate-module.js';
import { InstalledCluster } from '../support/installed-cluster.js';
import {
  applicationSql,
  assertNoCrash,
  commitWith,
  libraries,
  librarySettings,
  scheduleTicksSql,
  startForeignServer,
} from '../support/libraries.js';
import { assertStays, untilPermit, untilSpared } from '../support/permit.js';
import { assertNoneLost, assertNoOverlap, assertRowsPresent } from '../support/safety.js';
import { installation } from '../support/setup-host.js';

describe('a cluster with all libraries', () => {
  const preloaded = libraries.filter(({ loadsOnDemand }) => !loadsOnDemand).map(({ file }) => file);
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    settings: {
      ...gateSettings(gateFolder(installation) ?? assert.fail(whyNoGate)),
      ...librarySettings,
      // TestServer reads this file.
      log_directory: '..',
      log_filename: 'postgres.log',
      shared_preload_libraries: [...preloaded, 'auto_explain', 'pg_keeper'].join(','),
      // A job that connects by libpq keeps the port of its first server, and these nodes have different ports.
      'cron.use_background_workers': 'on',
    },
  });
  const acknowledged: number[] = [];
  let foreign: TestServer;
  let writer: Writer;

  /** Uses each library as `app`, and waits for a job of pg_cron and for the writer. No earlier row may be missing. */
  async function useAll({ name, server }: TestNode): Promise<void> {
    const since = performance.now();
    const client = await server.connect();
    try {
      assert.deepEqual((await client.query('show pg_keeper.gate_state')).rows, [
        { 'pg_keeper.gate_state': 'open' },
      ]);
      assertRowsPresent(acknowledged, (await client.query('select id from uses')).rows, name);
      const { now } = (await client.query('select now()::text')).rows[0];
      await client.query('set session authorization app');
      for (const library of libraries) {
        await commitWith(library, acknowledged.length, client, server);
        acknowledged.push(acknowledged.length);
      }
      await client.query('set statement_timeout = 200');
      for (const { name, slow, slowOnDemand = slow } of libraries)
        await assert.rejects(client.query(slowOnDemand), { code: '57014' }, name);
      await until(
        'a job commits',
        async () => (await server.poll('select from public.ticks where at > $1', [now]))[0],
      );
    } finally {
      await client.end();
    }
    await until('the writer commits', () =>
      writer.acknowledged.some((row) => row.server === name && row.sentAt > since),
    );
    const { lost, overlapMs } = await auditWrites([writer], server);
    assertNoneLost(lost, name);
    assertNoOverlap(overlapMs);
    for (const node of cluster.nodes) assertNoCrash(node.server.log());
  }

  before(async () => {
    await cluster.create();
    foreign = await startForeignServer(cluster.folder, installation);
    const { server } = cluster.node('n1');
    await server.query(applicationSql);
    for (const { setUp } of libraries) await server.query(setUp(foreign));
    await server.query(`set session authorization app; ${scheduleTicksSql}`);
    // Each row of the writer uses every library.
    await createWritesTable(server);
    await server.query(`create function use_all() returns boolean language sql
        return ${libraries.map(({ use }) => use).join(' and ')};
      alter table ${writesTable} add has_worked boolean not null default use_all() check (has_worked)`);
    const servers = cluster.nodes.map((node) => node.server);
    writer = new Writer({ servers, number: 1, pauseMs: 100, pollMs: 200, maxWaitMs: 10_000 });
    writer.start();
  });

  after(async () => {
    await writer?.stop();
    await foreign?.remove();
    await cluster.remove();
  });

  cluster.step('uses them on the first master', () => useAll(cluster.node('n1')));

  cluster.step('uses them after a switchover', async () => {
    await cluster.run(cluster.node('n1'), 'switchover', 'n2');
    await cluster.untilSettled('n2');
    await useAll(cluster.node('n2'));
  });

  cluster.step('uses them on the permit, while all workers are dead', async () => {
    const master = cluster.node('n2');
    await untilSpared(master.server);
    await assertStays(master.server, async () => {
      await Promise.all(cluster.nodes.map(({ worker }) => worker.kill()));
      await untilPermit(master.server, 'in-use');
      await useAll(master);
      for (const { worker } of cluster.nodes) worker.start();
      await untilPermit(master.server, 'ready');
      await cluster.untilSettled('n2');
    });
  });

  cluster.step('uses them after the kill of the master', async () => {
    const old = cluster.node('n2');
    await cluster.switchOff(old);
    await useAll(await cluster.untilMaster(old));
  });
});
