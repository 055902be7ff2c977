/** Replicas on real servers: cascading, delayed, and across failovers. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { FailoverCluster, registryOf, stepsOn } from '../../support/failover-cluster.js';

describe('three nodes and three replicas', { concurrency: false }, () => {
  let site: FailoverCluster;
  const httpPorts = new Map<string, number>();
  const step = stepsOn(() => site);
  const onMaster = async (sql: string, values: unknown[] = []) =>
    (await site.master()).server.query(sql, values);
  const valueOn = async (name: string, sql: string) =>
    Object.values((await site.node(name).server.poll(sql))[0] ?? {})[0];
  const untilStreams = (name: string, source: string) =>
    until(
      `${name} streams from ${source}`,
      async () =>
        (await valueOn(name, `select sender_port from pg_stat_wal_receiver where status = 'streaming'`)) ===
          site.node(source).server.port &&
        (await registryOf(site.node(name))).master === (await site.master()).name,
      60_000,
      200,
    );
  const roleCheck = async (name: string, path: string) =>
    (await fetch(`http://127.0.0.1:${httpPorts.get(name)}${path}`)).status;
  const standbyOf = (master: string) =>
    ['n1', 'n2', 'n3'].filter((name) => name !== master) as [string, string];

  before(async () => {
    site = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (*)' });
    const master = site.node('n1').server;
    for (const [name, upstream] of [
      ['direct', null],
      ['cascaded', 'direct'],
      ['delayed', null],
    ] as const) {
      const { server, worker } = await site.cluster.addServer(name);
      await server.copyOf(master, keeperRole);
      await server.start();
      httpPorts.set(name, await freePort('127.0.0.1'));
      await server.changeSettings({ 'pg_keeper.http_listen': `127.0.0.1:${httpPorts.get(name)}` });
      await master.query('select pgkeeper.add_replica($1, $2, $3)', [
        name,
        server.conninfo(keeperRole),
        upstream,
      ]);
      worker.start();
    }
    await site.node('delayed').server.changeSettings({ recovery_min_apply_delay: '2s' });
  });

  after(() => site.remove());

  step('each streams from its upstream, and none votes or is synchronous', async () => {
    await untilStreams('cascaded', 'direct');
    await untilStreams('direct', 'n1');
    assert.deepEqual(
      await onMaster('select jsonb_array_length(voters) as voters, sync_members from pgkeeper.cluster_state'),
      [{ voters: 3, sync_members: ['n2', 'n3'] }],
    );
    assert.deepEqual(
      await onMaster(
        `select application_name as name, sync_state from pg_stat_replication where application_name !~ '^n' order by 1`,
      ),
      [
        { name: 'delayed', sync_state: 'async' },
        { name: 'direct', sync_state: 'async' },
      ],
    );
    const sessions = `select count(*)::int from pg_stat_activity where application_name ~ '^pgk replica:'`;
    await until(
      'no replica has a session on a standby node',
      async () => (await valueOn('n2', sessions)) === 0,
    );
    await until('each has one session on the master', async () => (await valueOn('n1', sessions)) === 3);
  });

  step('/replica is answered with 200, and with 503 on the delayed replica', async () => {
    await until('the delay is noticed', async () => (await roleCheck('delayed', '/replica')) === 503);
    assert.equal(await roleCheck('delayed', '/health'), 200);
    assert.equal(await roleCheck('cascaded', '/replica'), 200);
    assert.equal(await roleCheck('cascaded', '/primary'), 503);
  });

  step('the slot of a cascading replica advances on the master and on the standbys', async () => {
    const now = await valueOn('n1', 'select pg_current_wal_lsn()');
    const sql = `select restart_lsn > '${now}' from pg_replication_slots where slot_name = 'pgkeeper_node_cascaded'`;
    await until('the slot has advanced on n2', () => valueOn('n2', sql), 60_000, 500);
  });

  step('a replica falls back to the master while its upstream is gone', async () => {
    await site.node('direct').server.stop();
    await untilStreams('cascaded', 'n1');
    await site.node('direct').server.start();
    await untilStreams('cascaded', 'direct');
  });

  step('replicas follow a switchover, and the delayed one keeps its delay', async () => {
    await site.untilAllVote('n1');
    await onMaster(`select pgkeeper.switchover('n2')`);
    await until('n2 is master', async () => (await site.cluster.master())?.name === 'n2');
    await untilStreams('direct', 'n2');
    await untilStreams('cascaded', 'direct');
    await untilStreams('delayed', 'n2');
    assert.equal(await valueOn('delayed', 'show recovery_min_apply_delay'), '2s');
    for (const name of httpPorts.keys())
      assert.ok(
        !site
          .node(name)
          .worker.decisions()
          .some(({ reason }) => reason === 'rejoin-started'),
        name,
      );
  });

  step('replicas with WAL that the new master lacks are rewound, except the delayed one', async () => {
    await site.untilAllVote('n2');
    const old = site.node('n2');
    const since = Date.now();
    // Stop the standby nodes' WAL receivers, so that only the replicas get the next row.
    const receivers = await Promise.all(
      standbyOf('n2').map(async (name) =>
        Number(await valueOn(name, 'select pid from pg_stat_wal_receiver')),
      ),
    );
    for (const pid of receivers) process.kill(pid, 'SIGSTOP');
    await old.server.query(
      `select pg_terminate_backend(pid) from pg_stat_replication where application_name ~ '^n'`,
    );
    await old.server.query('set synchronous_commit = local; create table only_on_replicas as select 1 as id');
    const hasTable = `select to_regclass('public.only_on_replicas') is not null`;
    await until('the cascading replica has the table', () => valueOn('cascaded', hasTable), 5000);
    const crashed = site.crash(old);
    for (const pid of receivers) process.kill(pid, 'SIGCONT');
    const next = await crashed;
    await site.assertNothingLost(next);

    await site.node('delayed').worker.untilDecision('replica-diverged', since, 60_000);
    await untilStreams('direct', next.name);
    await untilStreams('cascaded', 'direct');
    assert.equal(await valueOn('cascaded', hasTable), false);
    assert.equal(await valueOn('delayed', hasTable), true);
    assert.ok(
      !site
        .node('delayed')
        .worker.decisions()
        .some(({ reason }) => reason === 'rejoin-started'),
    );
  });

  step('a replica that an operator promotes is left alone', async () => {
    const { server, worker } = site.node('delayed');
    await server.query('select pg_promote()');
    await worker.untilDecision('replica-promoted');
    await server.query('set synchronous_commit = local; insert into only_on_replicas values (2)');
    assert.equal(await roleCheck('delayed', '/primary'), 503);
    await site.untilWriting();
  });
});
