/**
 * The second day of a cluster of the guide, under load through its pools: a new database, a fourth node that becomes
 * master, and a replaced host. Apart from reading the password, each command is typed on the host that it is about.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from './empty-hosts.js';
import { example, passwordIn, poolLogin, typeOn } from './guide-hosts.js';
import { debian, PackagedCluster } from './packaged-cluster.js';
import { withLogs } from './safety.js';
import type { SystemdHost } from './systemd-hosts.js';

/** Writes through the pools. No client connects again, so any error stays visible. */
export class PoolLoad {
  readonly errors: string[] = [];
  readonly #acknowledged = new Map<string, number[]>();
  readonly #clients = new Map<SystemdHost, { isOver: boolean; done: Promise<void> }[]>();
  #lastId = 1000;

  add(host: SystemdHost, database = 'shop'): void {
    const ids = this.#acknowledged.get(database) ?? [];
    this.#acknowledged.set(database, ids);
    const client = new pg.Client({ ...poolLogin, host: host.host, database }).on('error', () => undefined);
    const lane = { isOver: false, done: Promise.resolve() };
    const write = async () => {
      await client.connect();
      do {
        const id = ++this.#lastId;
        await client.query(`insert into orders values (${id})`);
        ids.push(id);
        await delay(50);
      } while (!lane.isOver);
    };
    lane.done = write()
      .catch((error: unknown) => void this.errors.push(`${host.name}, ${database}: ${error}`))
      .finally(() => client.end());
    this.#clients.set(host, [...(this.#clients.get(host) ?? []), lane]);
  }

  async stop(hosts: readonly SystemdHost[] = [...this.#clients.keys()]): Promise<void> {
    const lanes = hosts.flatMap((host) => this.#clients.get(host) ?? []);
    for (const lane of lanes) lane.isOver = true;
    await Promise.all(lanes.map(({ done }) => done));
  }

  /** Every database takes further writes, no client has had an error, and no acknowledged row is lost. */
  async assertSound({ host }: SystemdHost): Promise<void> {
    for (const [database, ids] of this.#acknowledged) {
      const count = ids.length;
      await until(`${database} takes writes`, () => this.errors.length > 0 || ids.length > count + 20);
      assert.deepEqual(this.errors, []);
      const client = new pg.Client({ ...poolLogin, host, database });
      await client.connect();
      const wanted = [...ids];
      const { rows } = await client
        .query('select from orders where id = any($1)', [wanted])
        .finally(() => client.end());
      assert.equal(rows.length, wanted.length);
    }
  }
}

export interface Growth {
  /** Declares a case, after which the cluster must be whole, and no client of a pool may have had an error. */
  readonly step: (name: string, work: () => Promise<void>) => unknown;
  readonly cluster: PackagedCluster;
  readonly load: PoolLoad;
}

/** `setUp` turns three empty hosts into a cluster with the guide's role and table, and adds a client to each pool. */
export function testGrowth(title: string, setUp: (growth: Growth) => Promise<void>): Growth {
  const [cluster, load] = [new PackagedCluster(), new PoolLoad()];
  let n4: SystemdHost;
  after(() => load.stop());

  const step = (name: string, work: () => Promise<void>) =>
    test(name, async () => {
      try {
        await work();
        await load.assertSound((await cluster.untilWhole()).master);
      } catch (error) {
        const journal =
          "journalctl -o short-precise -u 'pgkeeper*' -u pgbouncer | grep -v tls_sbufio | tail -50 | cut -c8-300";
        const logs = await cluster.onAll(async (host) => (await host.attempt(journal)).text);
        throw withLogs(error, logs.join('\n'));
      }
    });

  const addHost = async (host: SystemdHost) => {
    await prepareEmptyHost(host);
    await host.run(`set -e; cd\n${example('apt install')}`);
    const password = passwordIn(await typeOn(cluster.named('n1'), example('password show')));
    // An even number of voters gets a warning of its own.
    const output = await typeOn(host, example('pgkeeper join'), password);
    assert.doesNotMatch(output, /^warning(?!.*odd number of voters)|still lacks/m);
    load.add(host);
  };

  step(title, async () => {
    await cluster.bootEmpty([debian, debian, debian, debian]);
    n4 = cluster.named('n4');
    cluster.hosts = cluster.hosts.slice(0, 3);
    await cluster.onAll(prepareEmptyHost);
    await setUp({ cluster, load, step });
    for (const host of cluster.hosts) assert.doesNotMatch(await host.run('ps -o user= -C haproxy'), /root/);
  });

  step('a new database', async () => {
    const { master } = await cluster.untilWhole();
    await master.run(`runuser -l postgres -c psql <<'END'
      CREATE DATABASE billing OWNER app;
      \\c billing
      CREATE TABLE orders (id int); ALTER TABLE orders OWNER TO app;\nEND`);
    // A cluster with narrow rules also needs one for that database.
    await master.run(
      "cd; [ ! -e rules.conf ] || { sed -i 's/ shop / shop,billing /' rules.conf; pgkeeper hba --file rules.conf; }",
    );
    for (const host of cluster.hosts) load.add(host, 'billing');
  });

  step('a fourth node joins, and becomes master', async () => {
    await addHost(n4);
    cluster.hosts = [...cluster.hosts, n4];
    await cluster.untilWhole();
    await n4.run('pgkeeper switchover n4');
    assert.equal((await cluster.untilWhole()).master, n4);
    const output = await n4.run('pgkeeper backup now');
    assert.match(output, /backup on n4 is done/);
    assert.doesNotMatch(output, /DeprecationWarning/);
  });

  step('a host is replaced, and becomes master', async () => {
    const n2 = cluster.named('n2');
    await load.stop([n2]);
    n2.cutPower();
    await n2.create(process.env['PGKEEPER_HOSTS_IMAGE'] ?? '');
    await addHost(n2);
    await cluster.untilWhole();
    await n2.run('pgkeeper switchover n2');
    await cluster.untilWhole();
    assert.match(await n2.run('pgkeeper check'), /^0 problems/m);
  });

  step('the proxies of a host start and run without its worker', async () => {
    const n3 = cluster.named('n3');
    await load.stop([n3]);
    await n3.run('systemctl stop pgkeeper && systemctl restart haproxy pgbouncer');
    load.add(n3);
    await load.assertSound(n3);
    await n3.run('systemctl start pgkeeper');
  });

  return { cluster, load, step };
}
