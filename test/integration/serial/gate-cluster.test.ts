/** A healthy cluster does not notice the commit gate: it refuses no commit, and no acknowledged row is lost. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditRows, overlapOf, writesTable } from '../../../src/testbed/writer.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, installation, stepsOn } from '../../support/failover-cluster.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { PinnedClient } from '../../support/pinned-client.js';
import { assertNoneLost, assertNoOverlap } from '../../support/safety.js';

const folder = gateFolder(installation);
if (folder === null) console.error(`!! NOT TESTED: clusters with the commit gate: ${whyNoGate}`);
const options = { concurrency: false, skip: folder === null && whyNoGate };
const names = ['n1', 'n2', 'n3'];

const run = ({ server }: TestNode, ...args: string[]) =>
  succeeds(pgkeeper([...args, '-d', server.conninfo(keeperRole)]));

/** Null = the server has no module. */
async function gateOf({ server }: TestNode): Promise<string | null | undefined> {
  const [row] = await server.poll<{ state: string | null }>(
    `select current_setting('pg_keeper.gate_state', true) as state`,
  );
  return row?.state;
}

function untilGate(node: TestNode, state: string | null): Promise<boolean> {
  return until(`the gate of ${node.name} is ${state}`, async () => (await gateOf(node)) === state);
}

/** Declares the cluster of a `describe`. Each node has a client, and `gated` names the nodes with the module. */
function clusterWith(gated: readonly string[]) {
  let three: FailoverCluster;
  let clients: readonly PinnedClient[] = [];
  const rows = () => clients.flatMap(({ acknowledged }) => acknowledged);

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      // No permit stands in for the lease.
      settings: {
        wal_retrieve_retry_interval: '500ms',
        autovacuum_naptime: '2s',
        'pg_keeper.worker_grace': '0',
      },
      gate: false,
      settingsOf: Object.fromEntries(gated.map((name) => [name, gateSettings(folder ?? '')])),
    });
    clients = three.cluster.nodes.map(({ server }) => new PinnedClient(server));
    for (const client of clients) client.start();
    await three.untilAllVote('n1');
    await three.untilStreamingBySlot();
  });

  after(async () => {
    for (const client of clients) await client.stop();
    await three.remove();
  });

  async function untilWriting({ name }: TestNode): Promise<void> {
    const since = performance.now();
    await until(`${name} acknowledges a row`, () =>
      rows().some(({ server, sentAt }) => server === name && sentAt > since),
    );
  }

  /** Runs `work`, and then checks what the clients have seen. */
  function step(name: string, work: (master: TestNode, three: FailoverCluster) => Promise<unknown>): void {
    stepsOn(() => three)(name, async (context) => {
      const since = performance.now();
      await work(await three.master(), three);
      const master = await three.master();
      await untilWriting(master);
      assert.deepEqual(
        clients.flatMap(({ refusals }) => refusals.splice(0)),
        [],
      );
      const own = rows().filter(({ at }) => at > since);
      assertNoneLost(await auditRows(rows(), master.server), master.name);
      assertNoOverlap(overlapOf(own));
      const slowestMs = Math.max(...own.map(({ at, sentAt }) => at - sentAt));
      context.diagnostic(`the slowest commit took ${slowestMs.toFixed(0)} ms`);
    });
  }

  /** Waits until every node votes for `master`, and only its gate is open. */
  async function untilWhole(master: TestNode): Promise<void> {
    await three.untilAllVote(master.name);
    for (const node of three.cluster.nodes) {
      const state = node === master ? 'open' : 'closed';
      await untilGate(node, gated.includes(node.name) ? state : null);
    }
  }

  return { step, untilWriting, untilWhole };
}

describe('a cluster with the commit gate', options, () => {
  const { step, untilWriting, untilWhole } = clusterWith(names);

  async function restartWorker(master: TestNode): Promise<void> {
    const since = Date.now();
    await master.worker.stop();
    master.worker.start();
    await master.worker.untilDecision('lease-kept', since);
    await untilWhole(master);
  }

  async function restartServer(master: TestNode): Promise<void> {
    await master.server.restart();
    await untilWriting(master);
    await untilWhole(master);
  }

  step('the gate is open on the master, and closed on the standbys', untilWhole);

  step('the master’s worker restarts', restartWorker);

  step('the master’s server restarts cleanly', restartServer);

  step('a switchover', async (master, three) => {
    const standby = three.cluster.nodes.find((node) => node !== master) ?? assert.fail();
    await run(master, 'switchover', standby.name);
    await untilWhole(standby);
  });

  step(
    'the master crashes while an application awaits the vote lock on both standbys',
    async (master, three) => {
      await master.server.query('create role app login');
      const standbys = three.cluster.nodes.filter((node) => node !== master);
      const since = Date.now();
      for (const { server } of standbys) {
        const client = await until('the role has arrived', () => server.connect('app'));
        void client
          .query('select pg_advisory_lock(system_identifier) from pg_control_system()')
          .catch(() => undefined);
      }
      assert.match((await run(master, 'explain')).out.replace(/\s+/g, ' '), /would be promoted.*role "app"/);
      await untilWhole(await three.crash(master));
      const events = standbys.flatMap(({ worker }) => worker.decisions(since));
      for (const { name } of standbys)
        assert.ok(
          events.some(({ reason, msg }) => reason === 'vote-lock-freed' && msg.includes(`on ${name},`)),
          name,
        );
    },
  );

  step('a pause, during which the master’s worker is stopped for longer than T', async (master) => {
    await run(master, 'pause');
    await master.worker.stop();
    await delay(1.2 * failoverTimeMs);
    assert.equal(await gateOf(master), 'open');
    await untilWriting(master);
    master.worker.start();
    await untilWhole(master);
    await run(master, 'resume');
    await untilWhole(master);
  });

  step('a standby is stopped during its maintenance', async (master, three) => {
    const standby = three.cluster.nodes.find((node) => node !== master) ?? assert.fail();
    await run(master, 'maintenance', standby.name, 'on');
    await standby.server.stop();
    await untilWriting(master);
    await standby.server.start();
    await run(master, 'maintenance', standby.name, 'off');
    await untilWhole(master);
  });

  step('migrate, autovacuum and pg_dump', async ({ server }, three) => {
    await succeeds(pgkeeper(['migrate', '-d', server.conninfo()]));
    await server.query('create table churn as select generate_series(1, 1000) as n; delete from churn');
    const pgDump = join(installation.binDirectory, 'pg_dump');
    for (const node of three.cluster.nodes) {
      const { stdout } = await promisify(execFile)(pgDump, [node.server.conninfo()], { maxBuffer: 2 ** 26 });
      assert.ok(stdout.includes(`COPY public.${writesTable}`), `the dump of ${node.name} has the rows`);
    }
    const vacuumedSql = `select from pg_stat_user_tables
      where relname = 'churn' and autovacuum_count > 0 and autoanalyze_count > 0`;
    await until('autovacuum has run', async () => (await server.poll(vacuumedSql)).length > 0);
  });

  step('without synchronous replication, the worker and then the server restart', async (master, three) => {
    for (const { server } of three.cluster.nodes)
      await server.changeSettings({ synchronous_standby_names: '' });
    await until('synchronous replication is off', async () => {
      const [row] = await master.server.poll('show synchronous_standby_names');
      return row?.['synchronous_standby_names'] === '';
    });
    Object.assign(three.cluster.options, { syncNames: '' });
    await restartWorker(master);
    await restartServer(master);
  });

  step('the removal of the other nodes disarms every gate, also across a restart', async (master, three) => {
    for (const node of three.cluster.nodes) if (node !== master) await run(master, 'del-node', node.name);
    for (const node of three.cluster.nodes) await untilGate(node, 'unarmed');
    await master.worker.stop();
    await master.server.restart();
    assert.equal(await gateOf(master), 'unarmed');
  });
});

describe('a cluster with the commit gate on one node', options, () => {
  const { step, untilWhole } = clusterWith(['n1']);

  step('a switchover to a node without the gate, and back', async (master, three) => {
    await untilWhole(master);
    await run(master, 'switchover', 'n2');
    await untilWhole(three.node('n2'));
    await run(three.node('n2'), 'switchover', 'n1');
    await untilWhole(master);
  });

  step('the node with the gate crashes', async (master, three) => {
    await untilWhole(await three.crash(master));
  });
});
