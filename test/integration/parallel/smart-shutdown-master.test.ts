/** A plain `kill` of the master's postmaster ends in a failover, unless the cluster is paused. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { serverProcesses } from '../../../src/process/processes.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, installation, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { killGuards } from '../../support/guards.js';
import { exchange, requestText } from '../../support/http-client.js';

const host = '127.0.0.1';
const settings = {
  'pg_keeper.shutdown_timeout': '8s',
  wal_level: 'logical',
  archive_mode: 'on',
  archive_command: 'true',
};

function modesOf({ worker }: TestNode, wall: number): readonly unknown[] {
  return worker
    .decisions(wall)
    .flatMap(({ reason, fields }) => (reason === 'shutdown-escalated' ? [fields['mode']] : []));
}

describe('a smart shutdown of the master', { concurrency: false }, () => {
  let three: FailoverCluster;
  let port: number;

  before(async () => {
    port = await freePort(host);
    const settingsOf = { n1: { 'pg_keeper.http_listen': `${host}:${port}` } };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings, settingsOf });
  });

  after(() => three.remove());

  const step = stepsOn(() => three);

  /** The writing client keeps its session. Returns the modes that the worker has logged. */
  async function electedAfter(
    fault: (master: TestNode) => Promise<void> | void,
  ): Promise<readonly unknown[]> {
    const [old, wall] = [await three.master(), Date.now()];
    await three.untilAllVote(old.name);
    const standby = three.cluster.nodes.find((node) => node !== old) ?? assert.fail();
    const [{ epoch }, since] = [await registryOf(old), performance.now()];
    await fault(old);
    // The old master may come back in time to win the election.
    await until('a master is elected', async () => (await registryOf(standby)).epoch > epoch, 60_000, 250);
    await three.untilWriting();
    await three.assertNothingLost(await three.master());
    three.assertNoOverlap(since);
    return modesOf(old, wall);
  }

  step('in a pause it waits for the clients, and for nothing else', async () => {
    const [master, wall] = [three.node('n1'), Date.now()];
    const on = ['-d', master.server.conninfo(keeperRole)];
    await three.untilAllVote('n1');
    assert.equal((await pgkeeper(['pause', ...on])).code, 0);
    const client = await master.server.connect();
    master.server.beginSmartShutdown();
    await master.worker.untilDecision('smart-shutdown', wall);
    assert.equal((await exchange({ host, port }, requestText('/primary', 'GET'))).status, 503);
    for (const { server } of [master, three.node('n2')])
      for (const command of ['status', 'explain', 'check']) {
        const { out, err } = await pgkeeper([command, '-d', server.conninfo(keeperRole)]);
        assert.match((out + err).replace(/\s+/g, ' '), /pg_ctl stop -m fast/, command);
      }
    await three.untilWriting();
    await client.query(
      `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'writer'`,
    );
    await client.end();
    await until('the server is down', () => !master.server.isRunning());
    assert.deepEqual(modesOf(master, wall), []);
    await master.server.start();
    await three.untilWriting();
    assert.equal((await pgkeeper(['resume', ...on])).code, 0);
  });

  step(
    'otherwise it becomes a fast one, which a frozen logical consumer does not hold up',
    async (context) => {
      const modes = await electedAfter(async ({ server }) => {
        await server.query(`select pg_create_logical_replication_slot('feed', 'test_decoding')`);
        const args = ['-d', server.conninfo(), '-S', 'feed', '--start', '--no-loop', '-f', '-'];
        const consumer = spawn(join(installation.binDirectory, 'pg_recvlogical'), args, { stdio: 'ignore' });
        context.after(() => consumer.kill('SIGKILL'));
        const streams = `select from pg_stat_replication where state = 'streaming' and application_name = 'pg_recvlogical'`;
        await until('the consumer streams', async () => (await server.poll(streams)).length > 0);
        consumer.kill('SIGSTOP');
        server.beginSmartShutdown();
      });
      assert.deepEqual(modes, ['fast']);
      const { server } = await three.master();
      const sql = `select from pgkeeper.events where code = 'shutdown-escalated'`;
      await until('the event is stored', async () => (await server.poll(sql)).length > 0);
    },
  );

  step('and an immediate one if the archiver hangs', async () => {
    const modes = await electedAfter(async ({ server }) => {
      await server.changeSettings({ archive_command: 'sleep 600' });
      await server.query('select pg_switch_wal()');
      await until('the archiver hangs', () =>
        serverProcesses(server.dataDirectory).some(({ title }) => /archiving/.test(title)),
      );
      await server.changeSettings({ archive_command: 'true' });
      server.beginSmartShutdown();
    });
    assert.deepEqual(modes, ['fast', 'immediate']);
  });

  step('a worker that starts meanwhile ends it too', async () => {
    await electedAfter(async ({ server, worker }) => {
      server.beginSmartShutdown();
      await worker.stop();
      worker.start();
    });
  });

  step('also without the help of a guard', async () => {
    await electedAfter(async (master) => {
      await master.worker.kill();
      killGuards(master);
      master.server.beginSmartShutdown();
      master.worker.start();
    });
  });
});

for (const nodes of [1, 2])
  test(`new sessions write again with ${nodes} node(s) and sync off`, async (context) => {
    const small = await FailoverCluster.create({ nodes, syncNames: '', settings });
    context.after(() => small.remove());
    await small.untilAllVote('n1');
    const { server, worker } = small.node('n1');
    server.beginSmartShutdown();
    await worker.untilDecision('server-retired');
    await small.untilWriting();
    await small.assertNothingLost(await small.master());
  });
