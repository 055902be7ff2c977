/** Nodes vote at 127.0.0.1, and each serves WAL at another loopback address. */
import assert from 'node:assert/strict';
import { after, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import type { SetupHost } from '../../support/setup-host.js';

describe('separate addresses for replication', { concurrency: false }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, hosts } = cluster;
  const addressOf = (host: SetupHost): string => `127.0.0.1${hosts.indexOf(host) + 1}`;
  const spare = '127.0.0.20';
  let master = n1;

  after(() => cluster.remove());

  async function untilAllStreamFrom(address: string): Promise<void> {
    const sql = `select from pg_stat_wal_receiver where status = 'streaming' and sender_host = $1 and sender_port = $2`;
    for (const host of hosts.filter((one) => one !== master))
      await until(`${host.name} streams from ${address}`, async () => {
        return (await host.query(sql, [address, cluster.portOf(master)])).length === 1;
      });
  }

  async function findings(): Promise<
    readonly { level: string; node: string; topic: string; text: string }[]
  > {
    return JSON.parse((await cluster.run(master, 'check', '--json')).out).findings;
  }

  cluster.step('init refuses a malformed address', async () => {
    const { code, err } = await cluster.init('--replication-host', 'a b');
    assert.equal(code, 2);
    assert.match(err, /--replication-host "a b": give one IP address/);
  });

  cluster.step('init and join listen at both addresses, and standbys stream from the second', async () => {
    const listen = `listen_addresses=127.0.0.1,${addressOf(n1)},${spare}`;
    await succeeds(cluster.init('--replication-host', addressOf(n1), '--set', listen));
    n1.startWorker();
    await n1.query('create table t (g int)');
    for (const host of [n2, n3]) {
      const { err } = await succeeds(cluster.join(host, '--replication-host', addressOf(host)));
      assert.match(err, new RegExp(`replicate from ${host.name} at ${addressOf(host)}`));
      host.startWorker();
    }
    await untilAllStreamFrom(addressOf(n1));
    assert.doesNotMatch(n1.workerLog, /node-following/, 'join has written the address itself');
    const { nodes } = JSON.parse((await cluster.run(n2, 'status', '--json')).out);
    assert.deepEqual(
      nodes.map((node: { replication_host: string }) => node.replication_host),
      hosts.map(addressOf),
    );
    const found = (await findings()).filter(({ topic }) => topic === 'replication_host');
    assert.deepEqual(
      found.map(({ level }) => level),
      ['ok', 'ok', 'ok'],
    );
  });

  cluster.step('an address at which the node does not answer is refused', async () => {
    const { code, err } = await cluster.run(n2, 'replication-host', 'n1', addressOf(n2));
    assert.equal(code, 4, err);
    assert.match(err, /not every node can stream from n1/);
    const set = (node: string, host: string) =>
      n1.query('select pgkeeper.set_replication_host($1, $2)', [node, host]);
    await assert.rejects(set('n1', addressOf(n2)), /does not answer/);
    await assert.rejects(set('n1', `${spare} port=1`), /is not the address of a host/);
    await assert.rejects(set('n9', spare), /no node is registered as "n9"/);
  });

  cluster.step('the standbys move to a new address and back, without an election', async () => {
    const epoch = () => n1.query('select epoch from pgkeeper.cluster_state');
    const before = await epoch();
    for (const [wanted, address] of [
      [spare, spare],
      ['default', '127.0.0.1'],
      [addressOf(n1), addressOf(n1)],
    ] as const) {
      await succeeds(cluster.run(n3, 'replication-host', 'n1', wanted));
      await untilAllStreamFrom(address);
      await n1.query('insert into t values (1)');
    }
    assert.deepEqual(await epoch(), before);
    for (const host of hosts) assert.doesNotMatch(host.workerLog, /rejoin-started|not-streaming/);
  });

  cluster.step(
    'after a crash, the standby and the former master use the address of the new master',
    async () => {
      await cluster.untilWhole();
      await n1.query('insert into t values (2)');
      await n1.crash();
      master = await cluster.untilWhole(n1);
      await untilAllStreamFrom(addressOf(master));
      assert.match(n1.workerLog, /rejoined/);
      assert.equal((await master.query('select from t')).length, 4);
    },
  );

  cluster.step('check names a dead address, and commits go on once the address is removed', async () => {
    // The master stops answering at its address: nothing listens at the spare one there.
    await master.query('update pgkeeper.replication_hosts set host = $1 where name = $2', [
      spare,
      master.name,
    ]);
    await until(
      'no standby streams',
      async () => (await master.query('select from pg_stat_replication')).length === 0,
    );
    const problem = (await findings()).find(
      ({ topic, level }) => topic === 'replication_host' && level === 'problem',
    );
    assert.equal(problem?.node, master.name);
    assert.match(problem.text, /cannot replicate from it at 127\.0\.0\.20/);
    await succeeds(cluster.run(master, 'replication-host', master.name, 'default'));
    await untilAllStreamFrom('127.0.0.1');
    await master.query('insert into t values (3)');
  });

  cluster.step('a node that gets another address loses its replication host', async () => {
    const hostOfN1 = () => master.query(`select from pgkeeper.replication_hosts where name = 'n1'`);
    const append = (text: string) =>
      master.query(`update pgkeeper.node_info set conninfo = conninfo || $1 where name = 'n1'`, [text]);
    await append(' connect_timeout=5');
    assert.equal((await hostOfN1()).length, 1);
    await append(` host=${addressOf(n1)}`);
    assert.equal((await hostOfN1()).length, 0);
  });
});
