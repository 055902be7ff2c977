/**
 * The guide's cluster in network namespaces: each host has a node, HAProxy and PgBouncer, with TLS and T = 5 s. The
 * applications run outside, behind `pgkeeper connect`, with their drivers' default options.
 */

import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { requiringToken } from '../../../src/http/token.js';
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
import { tokenIn } from '../http-token.js';
import { LocalAddress } from '../local-address.js';
import { Application, type Driver, type Workload } from './application.js';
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

export interface PoolWorkload extends Workload {
  /** The variables of application.ts. */
  readonly variables?: Readonly<Record<string, string>>;
  /** Of `connect`. Default: pool. */
  readonly port?: 'write' | 'pool';
  readonly uri?: string;
}

export class PoolHosts {
  readonly hosts: Hosts;
  readonly #folder = makeTestFolder();
  readonly #proxies: ReadonlyMap<string, ConfiguredProxy>;
  #local: LocalAddress | null = null;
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
      ...requiringToken,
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
    this.#local = await LocalAddress.create(await tokenIn(server.dataDirectory));
    await this.#local.start(this.hosts.placeOf('n1').host);
  }

  get local(): LocalAddress {
    return this.#local ?? assert.fail('the cluster was not created');
  }

  /** The address of the pool that new clients of `connect` get. */
  async preferredPool(): Promise<string> {
    const client = await this.connect('pool');
    const { rows } = await client.query('select host(inet_client_addr())').finally(() => client.end());
    return rows[0].host;
  }

  /** A session through `connect`, with TLS. */
  async connect(port: 'write' | 'read' | 'pool'): Promise<pg.Client> {
    const login = { user: role, password: role, database: 'postgres', ssl: { rejectUnauthorized: false } };
    const client = new pg.Client({ host: '127.0.0.1', port: this.local.ports[port], ...login });
    await client.on('error', () => undefined).connect();
    return client;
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

  start(driver: Driver, { variables, uri, port = 'pool', ...workload }: PoolWorkload = {}): Application {
    const place = `127.0.0.1:${this.local.ports[port]}/postgres`;
    const tls =
      { 'node-postgres': '?sslmode=no-verify', 'postgres.js': '?sslmode=require' }[driver as string] ?? '';
    const usual =
      driver === 'jdbc' ? `jdbc:postgresql://${place}?user=${role}` : `postgresql://${role}@${place}${tls}`;
    const application = new Application(driver, uri ?? usual, { PGPASSWORD: role, ...variables }, workload);
    this.#applications.push(application);
    return application;
  }

  /** Runs `work` while all other pools refuse connections, so that its clients end up on that host. */
  async withOnlyPool<T>(name: string, work: () => Promise<T>): Promise<T> {
    const others = [...this.#proxies].flatMap(([other, proxy]) => (other === name ? [] : [proxy]));
    for (const proxy of others) await proxy.stop('pgbouncer-13');
    const { host } = this.hosts.placeOf(name);
    await until('connect leads to that pool', async () => (await this.preferredPool()) === host);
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
    return [...this.#proxies, ['connect', { log: this.#local?.log ?? '' }] as const]
      .map(([name, { log }]) => `${name}:\n${log.split('\n').slice(-20).join('\n')}`)
      .join('\n');
  }

  remove(): void {
    this.stopApplications();
    for (const proxy of this.#proxies.values()) proxy.remove();
    this.#local?.remove();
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
