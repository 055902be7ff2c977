/** Three installed nodes with verified TLS and an application, for comparing `pgkeeper.health` with a real failover. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { pollUntil, readUntil } from '../../src/poll-until.js';
import { queryWithTimeout } from '../../src/postgres/client/connect.js';
import { KeptSession } from '../../src/postgres/client/kept-session.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { messageOf } from '../../src/text/error-text.js';
import { makeCertificates } from './certificates.js';
import { program } from './command-line.js';
import { InstalledCluster } from './installed-cluster.js';
import { installation } from './setup-host.js';

export interface Health {
  readonly node: string;
  /** Undefined if the server does not answer. */
  readonly value: boolean | null | undefined;
  readonly reason: string | null;
}

export const promisesFailover = (all: readonly Health[]): boolean => all.some(({ value }) => value === true);

/**
 * These workers see a reload within 2 s, make their trials 3 s later, and report a fault 5 s after that. The master's
 * worker reads the events every 4 s, and the standbys copy its diagnosis every 4 s. The rest is for the work itself.
 */
const noticeMs = 28_000;
/** More than T and lease_ttl together. */
const failoverMs = 20_000;

const rules =
  'local all postgres,reports trust\nlocal replication postgres trust\nhost shop shop all scram-sha-256\n';

function makeFaultyCertificates(folder: string): void {
  const openssl = (words: string) =>
    execFileSync('openssl', words.split(' '), { cwd: folder, stdio: 'pipe' });
  appendFileSync(
    join(folder, 'ca.cnf'),
    'new_certs_dir=.\nrand_serial=yes\npolicy=p\n[p]\ncommonName=supplied\n',
  );
  openssl('req -new -key server.key -subj /CN=127.0.0.1 -out expired.csr');
  openssl(
    'ca -config ca.cnf -cert ca.crt -keyfile ca.key -batch -notext -in expired.csr -out expired.crt ' +
      '-startdate 200101000000Z -enddate 210101000000Z',
  );
  writeFileSync(join(folder, 'unreadable.key'), readFileSync(join(folder, 'server.key')), { mode: 0 });
}

export class ForecastCluster extends InstalledCluster {
  readonly #sessions = new Map<string, KeptSession>();

  constructor() {
    const settingsOf: Record<string, Record<string, string>> = {};
    const environmentOf = () => ({ PGKEEPER_TEST_PERIODS: 'housekeeping=2000' });
    super({ environmentOf, nodes: 3, installation, program, syncNames: 'ANY 1 (*)', settingsOf });
    for (const name of ['n1', 'n2', 'n3'])
      settingsOf[name] = {
        shared_buffers: '16MB',
        max_connections: '60',
        log_directory: join(this.folder, name),
        log_filename: 'postgres.log',
        ssl: 'on',
        ssl_ca_file: join(this.folder, 'ca.crt'),
        ssl_cert_file: join(this.folder, 'server.crt'),
        ssl_key_file: join(this.folder, 'server.key'),
        'pg_keeper.replication_tls': 'registered',
      };
  }

  override async create(): Promise<void> {
    makeCertificates(this.folder);
    makeFaultyCertificates(this.folder);
    await super.create();
    for (const { server } of this.nodes) {
      const path = join(server.dataDirectory, 'pg_hba.conf');
      writeFileSync(path, rules + readFileSync(path, 'utf8'));
    }
    this.reload();
    const { server } = this.node('n1');
    await server.query(`create role shop login password 'shop'; create role reports login`);
    await server.query('create database shop owner shop');
    await server.query('set role shop; create table orders ()', [], 'postgres', 'shop');
    const tls = ` sslmode=verify-full sslrootcert=${join(this.folder, 'ca.crt')}`;
    await server.query('update pgkeeper.node_info set conninfo = conninfo || $1', [tls]);
  }

  override remove(): Promise<void> {
    for (const session of this.#sessions.values()) session.end();
    return super.remove();
  }

  reload(): void {
    for (const { server } of this.nodes) if (server.isRunning()) server.signalPostmaster('SIGHUP');
  }

  /** Waits until every node promises a failover, and returns the master. */
  untilHealthy(): Promise<TestNode> {
    const find = async () => {
      const master = (await this.master()) ?? assert.fail('there is no master');
      await this.untilSettled(master.name, 0);
      // A fault would not lie dormant on a standby that has yet to restart its WAL receiver.
      const sql = `select from pg_stat_wal_receiver where status = 'streaming' and conninfo ~ 'verify-full' and slot_name <> ''`;
      for (const { name, server } of this.nodes.filter((one) => one !== master))
        assert.equal((await server.poll(sql)).length, 1, `${name} lacks its slot or verified TLS`);
      const all = await this.#health();
      assert.ok(
        all.every(({ value }) => value === true),
        JSON.stringify(all),
      );
      return master;
    };
    return until('the cluster is healthy', find, 40_000, 500);
  }

  /** Waits as long as the workers may need to notice a fault after a reload. */
  forecast(): Promise<readonly Health[]> {
    return readUntil(
      { everyMs: 1000, timeoutMs: noticeMs },
      () => this.#health(),
      (all) => !promisesFailover(all),
    );
  }

  /** Commits a row as the application. */
  async write({ server: { host, port } }: TestNode): Promise<void> {
    const login = { user: 'shop', password: 'shop', database: 'shop' };
    const client = new pg.Client({
      host,
      port,
      ...login,
      connectionTimeoutMillis: 3000,
      query_timeout: 3000,
    });
    client.on('error', () => undefined);
    try {
      await client.connect();
      await client.query('insert into orders default values');
    } finally {
      await client.end();
    }
  }

  /** Kills the master. The failover works if the application then commits on another node. */
  async failOver(master: TestNode): Promise<{ readonly works: boolean; readonly text: string }> {
    await this.switchOff(master);
    const start = performance.now();
    const errors = new Map<string, string>();
    const successor = await pollUntil({ everyMs: 1000, timeoutMs: failoverMs }, async () => {
      for (const node of this.nodes.filter((one) => one !== master))
        try {
          await this.write(node);
          return node;
        } catch (error) {
          errors.set(node.name, `${node.name}: ${messageOf(error)}`);
        }
      return null;
    });
    const seconds = Math.round((performance.now() - start) / 1000);
    if (successor !== null) return { works: true, text: `${successor.name} commits after ${seconds} s` };
    const promoted = (await this.master())?.name ?? 'no node';
    return {
      works: false,
      text: [`${promoted} is master after ${seconds} s`, ...errors.values()].join('; '),
    };
  }

  #health(): Promise<readonly Health[]> {
    const sql = 'select can_fail_over as value, reason from pgkeeper.health';
    const read = async ({ name, server }: TestNode): Promise<Health> => {
      const session = this.#sessions.get(name) ?? new KeptSession('forecast');
      this.#sessions.set(name, session);
      const conninfo = `host=${server.folder} port=${server.port} user=postgres dbname=postgres`;
      try {
        const { rows } = await session.run(conninfo, 5000, (client) =>
          queryWithTimeout(client, sql, [], 5000),
        );
        return { node: name, ...(rows[0] as Omit<Health, 'node'>) };
      } catch (error) {
        return { node: name, value: undefined, reason: messageOf(error) };
      }
    };
    return Promise.all(this.nodes.map(read));
  }
}
