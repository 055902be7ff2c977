/**
 * Three hosts with one network for votes and one for replication (docs/replication-network.md). A network fails, is slow,
 * or loses its established connections.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { type Direction, Hosts, whyNoFirewall, whyNoHosts } from '../../support/hosts.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { withLogs } from '../../support/safety.js';
import { keepalive, SetupHost, setupFolder } from '../../support/setup-host.js';

/** Half of wal_sender_timeout and wal_receiver_timeout, so that neither can be what ends a wait. */
const withoutTimeoutMs = 30_000;

describe('hosts on two networks', { concurrency: false, skip: whyNoHosts() ?? false }, () => {
  const names = ['n1', 'n2', 'n3'];
  const network = new Hosts(names);
  const folder = setupFolder();
  const passfile = join(folder, 'secret', 'pgpass');
  const hosts = names.map((name) => new SetupHost(folder, name, network.placeOf(name).namespace));
  const [n1, n2, n3] = hosts as [SetupHost, SetupHost, SetupHost];
  const voting = ({ name }: SetupHost): string => network.placeOf(name).host;
  const replicating = (host: SetupHost): string => voting(host).replace('10.213.', '10.214.');
  const addresses = (host: SetupHost) => ['--host', voting(host), '--replication-host', replicating(host)];
  const asWorker = () => ['-d', `host=${voting(n1)} dbname=postgres user=pgkeeper passfile=${passfile}`];

  function ip({ name }: SetupHost, ...args: readonly string[]): void {
    execFileSync('ip', ['-n', network.placeOf(name).namespace, ...args], { stdio: 'pipe' });
  }

  const step = (title: string, body: () => Promise<void>, whyNot: string | null = null) =>
    test(title, { skip: whyNot ?? false }, () =>
      body().catch((error: unknown) => {
        throw withLogs(error, hosts.map((host) => host.workerLog).join(''));
      }),
    );

  /** The addresses from which the synchronous standbys of a host connect. */
  async function standbysOf(host: SetupHost): Promise<string> {
    const sql = `select host(client_addr) as address from pg_stat_replication
      where state = 'streaming' and sync_state <> 'async' order by 1`;
    return (await host.query(sql).catch(() => [])).map(({ address }) => address).join();
  }

  /** The client ports of the streams to n2 and n3, once both are synchronous and have all WAL. */
  function streamPorts(): Promise<readonly [number, number]> {
    const sql = `select client_port as port from pg_stat_replication join pg_replication_slots on active_pid = pid
      where sync_state <> 'async' and replay_lsn = pg_current_wal_flush_lsn() order by application_name`;
    return until(
      'both standbys stream through their slots',
      async () => {
        const [first, second] = await n1.query(sql);
        return second === undefined ? null : ([first.port, second.port] as const);
      },
      withoutTimeoutMs,
    );
  }

  const receiverOf = (host: SetupHost) => host.query('select pid from pg_stat_wal_receiver');

  async function commitsSoon(): Promise<void> {
    let isAcknowledged = false;
    const commit = n1.query('insert into filler values (0)').then(() => {
      isAcknowledged = true;
    });
    await until('the commit is acknowledged', () => isAcknowledged, withoutTimeoutMs);
    await commit;
  }

  before(() => {
    network.create();
    for (const host of hosts) ip(host, 'addr', 'add', `${replicating(host)}/24`, 'dev', 'eth0');
  });

  after(async () => {
    await Promise.all(hosts.map((host) => host.remove()));
    network.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  step('init and join allow both networks, and WAL flows on the second', async () => {
    await succeeds(n1.setUp('init', ...addresses(n1), '--passfile', passfile, '--set', keepalive));
    n1.startWorker();
    await n1.query('create table t (g int); create table filler (g int)');
    for (const host of [n2, n3]) {
      await succeeds(
        host.setUp('join', '--from', voting(n1), '--password-file', passfile, ...addresses(host)),
      );
      host.startWorker();
    }
    await until(
      'both are synchronous',
      async () => (await standbysOf(n1)) === [n2, n3].map(replicating).join(),
    );
  });

  step('join can be run again while the node streams from its second address', async () => {
    await succeeds(n2.setUp('join', '--from', voting(n1), '--password-file', passfile, '--dry-run'));
  });

  for (const [direction, what] of [
    ['both', 'packets'],
    ['input', 'confirmations'],
  ] as const satisfies readonly (readonly [Direction, string])[])
    step(
      `commits go on after a firewall has begun to drop the ${what} of both streams`,
      async () => {
        network.dropConnections('n1', await streamPorts(), direction);
        await commitsSoon();
        await streamPorts();
        network.heal();
      },
      whyNoFirewall(),
    );

  step(
    'a slow link and paused or lagging replay keep their streams',
    async () => {
      const [slowPort, heldUpPort] = await streamPorts();
      const receivers = await Promise.all([n2, n3].map(receiverOf));
      await n3.query('select pg_wal_replay_pause()');
      await commitsSoon();
      await until(
        'n3 has WAL to replay',
        async () =>
          (await n3.query('select where pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()')).length > 0,
      );
      // This stream may still recover. n3 would not start another one before it has replayed its WAL.
      network.dropConnections('n1', [heldUpPort]);
      await network.whileThrottled('n1', slowPort, '1mbit', async () => {
        await n1.query('set synchronous_commit = local; insert into filler select generate_series(1, 50000)');
        await n1.query('select pg_sleep(7)');
        await n3.query(`alter system set recovery_min_apply_delay = '1h'`);
        await n3.query('select pg_reload_conf(), pg_sleep(0.5), pg_wal_replay_resume()');
        await n1.query('select pg_sleep(7)');
        assert.deepEqual(await n2.query('select from filler where g = 1'), [], 'n2 still receives the rows');
      });
      assert.deepEqual(await Promise.all([n2, n3].map(receiverOf)), receivers);
      await n3.query('alter system reset recovery_min_apply_delay');
      await n3.query('select pg_reload_conf()');
      assert.equal((await streamPorts())[0], slowPort, 'only the dead stream is replaced');
      network.heal();
    },
    whyNoFirewall(),
  );

  step('without its replication network the master stays, and commits wait for the operator', async () => {
    const epoch = await n1.query('select epoch from pgkeeper.cluster_state');
    for (const host of [n2, n3]) ip(n1, 'route', 'add', 'blackhole', replicating(host));
    let isAcknowledged = false;
    const commit = n1.query('insert into t values (1)').then(() => {
      isAcknowledged = true;
    });
    // More than 2 T, so that any failover or fallback would have happened.
    await n1.query('select pg_sleep(13)');
    assert.match((await n2.run(['check', ...asWorker()])).out, /cannot replicate from it/);
    assert.equal(isAcknowledged, false);
    await succeeds(n2.run(['replication-host', 'n1', 'default', ...asWorker()]));
    await until('the commit is acknowledged', () => isAcknowledged);
    await commit;
    assert.deepEqual(await n1.query('select epoch from pgkeeper.cluster_state'), epoch);
    ip(n1, 'route', 'flush', 'type', 'blackhole');
    await succeeds(n2.run(['replication-host', 'n1', replicating(n1), ...asWorker()]));
    await until('both are back', async () =>
      (await standbysOf(n1)).includes([n2, n3].map(replicating).join()),
    );
  });

  async function successorOf(old: SetupHost): Promise<SetupHost | null> {
    for (const host of hosts) if (host !== old && (await standbysOf(host)) !== '') return host;
    return null;
  }

  let master = n1;

  step(
    'without its voting network a master without worker_grace is replaced, and rejoins later',
    async () => {
      await succeeds(n2.run(['set', 'pg_keeper.worker_grace=0', ...asWorker()]));
      await n1.query('insert into t values (2)');
      network.isolate('n1');
      master = await until('another node is master', () => successorOf(n1), 60_000);
      await master.query('insert into t values (3)');
      network.heal();
      await until(
        'n1 is a standby',
        async () => (await standbysOf(master)).includes(replicating(n1)),
        60_000,
      );
      assert.equal((await master.query('select from t')).length, 3);
    },
  );

  step('without its voting network a master with a permit is replaced', async () => {
    await succeeds(n1.run(['set', 'pg_keeper.worker_grace=60s', ...asWorker()]));
    const sql = `select where current_setting('pg_keeper.permit_state')::json ->> 'state' = 'ready'`;
    await until('the master has a permit', async () => (await master.query(sql)).length > 0);
    network.isolate(master.name);
    await until('another node is master', () => successorOf(master), 20_000);
  });
});
