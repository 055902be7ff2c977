/** Moves a real repmgr cluster with plain `init` and `join`, while a client writes. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { host, ManagedServers, managersInstallation } from '../../support/managed-servers.js';
import { skipLoudly } from '../../support/skip.js';

const fileOf = (server: TestServer) => join(server.folder, 'repmgr.conf');

/** Returns the repmgrd of each node. */
async function createCluster(cluster: ManagedServers, priorities: readonly number[]) {
  for (const [i, priority] of priorities.entries()) {
    const server = await cluster.add(`db-${i + 1}`, {
      shared_preload_libraries: 'repmgr',
      wal_log_hints: 'on',
    });
    const repmgr = (...words: readonly string[]) =>
      cluster.run(server, 'repmgr', '-f', fileOf(server), ...words);
    writeFileSync(
      fileOf(server),
      `node_id=${i + 1}\nnode_name='${server.name}'\nconninfo='${server.conninfo('postgres', 'repmgr')}'
data_directory='${server.dataDirectory}'\nuse_replication_slots=yes\npriority=${priority}\nfailover=automatic
promote_command='/bin/false'\nfollow_command='/bin/false'\n`,
    );
    if (i === 0) await server.initialise();
    else {
      const port = String(cluster.servers[0]?.port);
      await repmgr(
        '-h',
        host,
        '-p',
        port,
        '-U',
        'postgres',
        '-d',
        'repmgr',
        'standby',
        'clone',
        '--fast-checkpoint',
      );
      await server.writeSettings();
    }
    await server.start();
    if (i === 0) await server.query('create database repmgr');
    await repmgr(i === 0 ? 'primary' : 'standby', 'register');
  }
  return cluster.servers.map((server) =>
    cluster.start(server.folder, 'repmgrd', '-f', fileOf(server), '--daemonize=false', '--no-pid-file'),
  );
}

test('pgkeeper refuses beside repmgrd, and then takes over with its priorities and without its slots', async (context) => {
  const installation = managersInstallation();
  if (installation === null) return skipLoudly(context, 'repmgr is not installed');
  const cluster = new ManagedServers(installation);
  await cluster.during(async () => {
    const daemons = await createCluster(cluster, [100, 0, 50]);
    const [primary, never, third] = cluster.servers as [TestServer, TestServer, TestServer];
    await cluster.startWriter(primary);
    const startedSql = 'select where repmgr.get_local_node_id() > 0';
    for (const server of cluster.servers)
      await until(
        `repmgrd runs on ${server.name}`,
        async () => (await server.query(startedSql, [], 'postgres', 'repmgr')).length > 0,
      );
    await cluster.run(primary, 'repmgr', '-f', fileOf(primary), 'service', 'pause');
    for (const server of [primary, never]) {
      const { code, err } = await pgkeeper(cluster.adoptionWords(server), server.environment);
      assert.deepEqual([code, /repmgrd manages this server.*service pause/s.test(err)], [4, true], err);
    }
    const check = await pgkeeper(['check', '-d', primary.conninfo(), '--json'], primary.environment);
    assert.ok(
      JSON.parse(check.out).findings.some(({ topic }: { topic: string }) => topic === 'other manager'),
    );

    await Promise.all(daemons.map((daemon) => cluster.stop(daemon)));
    const startsSql = 'select pg_postmaster_start_time()::text';
    const starts = await cluster.values(startsSql);
    for (const server of cluster.servers)
      assert.match(
        (await cluster.setUp(server)).err,
        /priority becomes.*repmgr stays in shared_preload_libraries/s,
      );
    assert.doesNotMatch(await cluster.untilNoProblem(primary), /repmgr|max_slot_wal_keep_size/);
    assert.deepEqual(await cluster.values('show pg_keeper.priority'), ['100', '0', '50']);
    assert.deepEqual(await cluster.otherSlots(), ['', '', '']);
    assert.deepEqual(await cluster.values(startsSql), starts);
    assert.equal(await cluster.crash(primary), third);
  });
});
