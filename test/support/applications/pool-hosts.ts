/**
 * The guide's cluster in network namespaces: each host has a node, HAProxy and PgBouncer, with TLS and T = 5 s. The
 * applications run outside, with the URI of `pgkeeper uri --pools` and the code of docs/drivers.md.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { areLookupsPaused } from '../../../src/postgres/upkeep/pool-closure.js';
import { poolRole } from '../../../src/postgres/upkeep/pool-login.js';
import { passwordInUserlist } from '../../../src/proxy/files/pgbouncer-ini.js';
import { makeTestFolder, type TestCluster, type TestNode } from '../../../src/testbed/cluster.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { initTimes, type Site } from '../../bench/site.js';
import { atExit } from '../at-exit.js';
import { makeCertificates } from '../certificates.js';
import { pgkeeper } from '../command-line.js';
import { ConfiguredProxy } from '../configured-proxy.js';
import { Hosts } from '../hosts.js';
import { manualBlock } from '../manual.js';
import { Application, type Driver, drivers, type Workload } from './application.js';
import { role } from './scene.js';

/** An insert there waits while `slow_queries.is_on`, like a long query. */
export const slowTable = 'slow_writes';
export const bulkTable = 'bulk_writes';

const schema = `create role ${role} login password '${role}';
  create table ${bulkTable} (id bigint primary key, data text);
  create table ${slowTable} (id bigint primary key);
  create table slow_queries as select false as is_on;
  create function be_slow() returns trigger language plpgsql as
    'begin while (select is_on from slow_queries) loop perform pg_sleep(0.2); end loop; return new; end';
  create trigger be_slow before insert on ${slowTable} for each row execute function be_slow();
  grant all on ${writesTable}, ${bulkTable}, ${slowTable}, slow_queries to ${role}`;

/** Words by which to find the driver's code in the manual. */
const setups: Partial<Record<Driver, string>> = {
  asyncpg: 'async def connect_to_pool',
  'node-postgres': 'new pg.Pool',
  'postgres.js': 'const sql = postgres',
};

export interface PoolWorkload extends Workload {
  /** The variables of application.ts. */
  readonly variables?: Readonly<Record<string, string>>;
  /** Default: the driver's form. */
  readonly uri?: string;
}

export class PoolHosts {
  readonly hosts: Hosts;
  readonly #folder = makeTestFolder();
  readonly #proxies: ReadonlyMap<string, ConfiguredProxy>;
  readonly #uris = new Map<Driver, string>();
  readonly #applications: Application[] = [];
  #cluster: TestCluster | null = null;

  constructor(names: readonly string[] = ['n1', 'n2', 'n3']) {
    this.hosts = new Hosts(names);
    atExit(() => this.remove());
    this.hosts.create();
    this.#proxies = new Map(names.map((name) => [name, ConfiguredProxy.on(this.hosts.placeOf(name))]));
  }

  /** `site` removes the cluster. */
  async create(site: Site): Promise<void> {
    const tls = freshFolder(this.#folder, 'tls');
    makeCertificates(tls);
    const settings = {
      ssl: 'on',
      ssl_cert_file: join(tls, 'server.crt'),
      ssl_key_file: join(tls, 'server.key'),
      max_connections: '200',
      'pg_keeper.http_listen': '*:8008',
    };
    this.#cluster = await site.managed({
      ...initTimes,
      nodes: this.hosts.names.length,
      hosts: this.hosts,
      settings,
    });
    const { server } = this.cluster.node('n1');
    await server.query(schema);
    for (const proxy of this.#proxies.values()) {
      // All applications share a role, and at times one pool.
      await proxy.configure(server.conninfo(), '--apply', '--set', 'default_pool_size=40');
      await proxy.startHaproxy('haproxy-13');
      await proxy.startPool();
      const { pool_registered, needs } = await proxy.configure(server.conninfo(), '--apply');
      assert.ok(pool_registered, needs.join('\n'));
    }
    for (const driver of drivers) this.#uris.set(driver, await this.printUri('--driver', driver));
  }

  get cluster(): TestCluster {
    return this.#cluster ?? assert.fail('the cluster was not created');
  }

  master(): Promise<TestNode> {
    return until('there is a master', () => this.cluster.master());
  }

  proxy(name: string): ConfiguredProxy {
    return this.#proxies.get(name) ?? assert.fail(name);
  }

  async printUri(...flags: readonly string[]): Promise<string> {
    const conninfo = (await this.master()).server.conninfo();
    const { code, out, err } = await pgkeeper([
      'uri',
      '--pools',
      '--client-user',
      role,
      ...flags,
      '-d',
      conninfo,
    ]);
    assert.equal(code, 0, err);
    return out.trim();
  }

  /** Runs a command on the console of that host's PgBouncer. */
  async onConsole<Row = Record<string, unknown>>(name: string, command: string): Promise<readonly Row[]> {
    const proxy = this.proxy(name);
    const password = passwordInUserlist(readFileSync(join(proxy.folder, 'userlist.txt'), 'utf8')) ?? '';
    const client = await proxy.connect(poolRole, { password, database: 'pgbouncer' });
    return (await client.query(command).finally(() => client.end())).rows;
  }

  start(driver: Driver, { variables, uri, ...workload }: PoolWorkload = {}): Application {
    const words = setups[driver];
    const setup = words === undefined ? {} : { APP_SETUP: manualBlock('drivers.md', words) };
    const all = { PGPASSWORD: role, ...setup, ...variables };
    const application = new Application(driver, uri ?? this.#uris.get(driver) ?? '', all, workload);
    this.#applications.push(application);
    return application;
  }

  /** Runs `work` while all other pools refuse connections, so that its clients end up on that host. */
  async withOnlyPool<T>(name: string, work: () => Promise<T>): Promise<T> {
    const others = [...this.#proxies].flatMap(([other, proxy]) => (other === name ? [] : [proxy]));
    for (const proxy of others) await proxy.stop('pgbouncer-13');
    return work().finally(() => Promise.all(others.map((proxy) => proxy.startPool())));
  }

  /** Runs `work` while that host's HAProxy is dead, and pgkeeper has therefore closed the pool to new clients. */
  async withClosedPool<T>(name: string, work: () => Promise<T>): Promise<T> {
    const isClosed = async () => areLookupsPaused(await this.onConsole(name, 'SHOW DATABASES'));
    await this.proxy(name).stop('haproxy-13');
    try {
      await until('the pool is closed', isClosed, 60_000, 250);
      return await work();
    } finally {
      await this.proxy(name).startHaproxy('haproxy-13');
      await until('the pool is open', async () => !(await isClosed()), 60_000, 250);
    }
  }

  /**
   * Runs `work` while that host is lost, and nothing tells the applications so, as behind a router. Without the fixed
   * ARP entry, the kernel would soon answer them with EHOSTUNREACH.
   */
  async withSilentHost<T>(name: string, work: () => Promise<T>): Promise<T> {
    const ip = (...args: readonly string[]) => execFileSync('ip', args, { encoding: 'utf8' });
    const { host } = this.hosts.placeOf(name);
    const [{ dev: bridge }] = JSON.parse(ip('-json', 'route', 'get', host));
    ip('neigh', 'replace', host, 'dev', bridge, 'lladdr', '02:00:00:00:00:fe', 'nud', 'permanent');
    this.lose(name);
    try {
      return await work();
    } finally {
      ip('neigh', 'del', host, 'dev', bridge);
      await this.bringBack(name);
    }
  }

  /** Returns the time at which the host went silent. Its programs go on, and so its server is fenced as usual. */
  lose(name: string): number {
    this.hosts.unplug(name);
    return Date.now();
  }

  async bringBack(name: string): Promise<void> {
    this.hosts.plug(name);
    await this.cluster.untilSettled((await this.master()).name);
  }

  stopApplications(): void {
    for (const application of this.#applications.splice(0)) application.stop();
  }

  get proxyLog(): string {
    return [...this.#proxies]
      .map(([name, { log }]) => `${name}:\n${log.split('\n').slice(-20).join('\n')}`)
      .join('\n');
  }

  remove(): void {
    this.stopApplications();
    for (const proxy of this.#proxies.values()) proxy.remove();
    this.hosts.remove();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** Waits until every writer of these applications has had a commit since then. */
export async function untilAllWrite(
  applications: readonly Application[],
  since: number,
  timeoutMs = 60_000,
): Promise<void> {
  const idle = () => applications.filter((one) => !one.writesSince(since));
  await until('every application writes', () => idle().length === 0, timeoutMs, 100).catch(() => {
    const lines = idle().map(
      (one) => `${one.driver}: ${one.errorsSince(0).at(-1) ?? 'no error'}\n${one.log.slice(-1500)}`,
    );
    assert.fail(`these do not write:\n${lines.join('\n')}`);
  });
}

export function untilAllWait(applications: readonly Application[]): Promise<unknown> {
  return until(
    'every application has started',
    () => applications.every((one) => one.isWaiting),
    60_000,
    100,
  );
}
