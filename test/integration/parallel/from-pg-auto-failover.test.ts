/** Moves a real pg_auto_failover cluster in the order of docs/from-pg-auto-failover.md, while a client writes. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { host, ManagedServers, managersInstallation } from '../../support/managed-servers.js';
import { skipLoudly } from '../../support/skip.js';

function create(cluster: ManagedServers, server: TestServer, ...words: readonly string[]) {
  const place = ['--pgdata', server.dataDirectory, '--pgport', String(server.port), '--hostname', host];
  const pgCtl = join(server.installation.binDirectory, 'pg_ctl');
  const flags = [...place, '--pgctl', pgCtl, '--auth', 'trust', '--no-ssl', '--run'];
  return cluster.start(server.folder, 'pg_autoctl', 'create', ...words, ...flags);
}

test('pgkeeper refuses beside pg_autoctl, and then takes over under other names and without its slots', async (context) => {
  const installation = managersInstallation();
  if (installation === null) return skipLoudly(context, 'pg_auto_failover is not installed');
  const cluster = new ManagedServers(installation);
  await cluster.during(async () => {
    const monitor = await cluster.add('monitor', {}, false);
    const monitorProcess = create(cluster, monitor, 'monitor');
    const untilStates = (states: string) => {
      const sql =
        "select coalesce(string_agg(reportedstate::text, ' ' order by nodeid), '') as states from pgautofailover.node";
      const uri = monitor.conninfo('autoctl_node', 'pg_auto_failover');
      const have = async () => (await cluster.run(monitor, 'psql', '-XAt', uri, '-c', sql)).trim() === states;
      return until(`the nodes are: ${states}`, have, 120_000, 700);
    };
    await untilStates('');
    const keepers = new Map<TestServer, ReturnType<typeof create>>();
    for (const states of ['single', 'primary secondary', 'primary secondary secondary']) {
      const server = await cluster.add(`db-${keepers.size + 1}`);
      const uri = `postgres://autoctl_node@${host}:${monitor.port}/pg_auto_failover`;
      keepers.set(server, create(cluster, server, 'postgres', '--monitor', uri, '--username', 'postgres'));
      await untilStates(states);
    }
    const [primary, second, third] = cluster.servers as [TestServer, TestServer, TestServer];
    await cluster.startWriter(primary);
    for (const server of [primary, second]) {
      const { code, err } = await pgkeeper(cluster.adoptionWords(server), server.environment);
      assert.deepEqual([code, /pg_autoctl manages this server.*monitor first/s.test(err)], [4, true], err);
    }

    await cluster.stop(monitorProcess);
    for (const server of [second, third, primary]) {
      await cluster.stop(keepers.get(server) ?? assert.fail());
      await server.start();
    }
    const { err } = await cluster.setUp(primary);
    assert.match(err, /candidate-priority.*not carried over.*pgautofailover_standby_\d.*to 'ANY 1 \(\*\)'/s);
    for (const server of [second, third]) await cluster.setUp(server);
    await cluster.untilNoProblem(primary);
    await until(
      'no slot of pg_auto_failover is left',
      async () => (await cluster.otherSlots()).join('') === '',
    );
    await cluster.crash(primary);
  });
});
