/** A master and a standby with the module, behind a PgBouncer with the settings of pgkeeper's pools. There are no workers. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { findPostgres } from '../../src/process/find-postgres.js';
import { connectQuery, trackedParameters } from '../../src/proxy/files/pool-session.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import { gateFolder, gateSettings, whyNoGate } from './gate-module.js';
import { whyMissing } from './shipped-config.js';

const host = '127.0.0.1';
export const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
const moduleFolder = gateFolder(installation);
/** The variable can name another PgBouncer. */
const program = process.env['PGKEEPER_TEST_PGBOUNCER'] ?? 'pgbouncer-13';

export const whyNoPooledServer = moduleFolder === null ? whyNoGate : (whyMissing('pgbouncer-13') ?? false);

export interface PooledOptions {
  /** The pool's sessions for each role and database. */
  readonly sessions?: number;
  readonly hasStandby?: boolean;
  /** Of the servers. */
  readonly settings?: Readonly<Record<string, string>>;
}

export interface Wire {
  readonly connection: pg.Connection & {
    connect(port: number, host: string): void;
    startup(config: object): void;
  };
  exchange(send: (connection: pg.Connection) => void): Promise<readonly string[]>;
}

/** Every role is trusted. The ordinary role `app` owns the database `app`. */
export class PooledServer {
  readonly folder = makeTestFolder();
  readonly host = host;
  /** Of the pool. */
  port = 0;
  /** Of PgBouncer. */
  log = '';
  #servers: TestServer[] = [];
  #pool: ChildProcess | null = null;
  #sessions = 1;

  async create({ sessions = 1, hasStandby = false, settings = {} }: PooledOptions = {}): Promise<void> {
    atExit(() => this.#pool?.kill('SIGKILL'));
    for (const name of hasStandby ? ['n1', 'n2'] : ['n1'])
      this.#servers.push(
        new TestServer({
          name,
          folder: this.folder,
          host,
          port: await freePort(host),
          installation,
          settings: {
            ...gateSettings(moduleFolder ?? assert.fail(whyNoGate)),
            'pg_keeper.gate': 'off',
            fsync: 'off',
            wal_retrieve_retry_interval: '100ms',
            ...settings,
          },
        }),
      );
    await this.master.initialise();
    await this.master.start();
    await this.master.query('create role app login');
    await this.master.query('create database app owner app');
    await this.#servers[1]?.copyOf(this.master, 'postgres');
    await this.#servers[1]?.start();
    this.#sessions = sessions;
    this.port = await freePort(host);
    await this.#startPool();
  }

  get master(): TestServer {
    return this.#servers[0] ?? assert.fail('no master');
  }

  get poolPid(): number {
    return this.#pool?.pid ?? assert.fail('no pool');
  }

  /** `isMarked` false gives a plain PgBouncer, for comparisons. */
  #writeIni(isMarked = true): string {
    const [ini, users] = [join(this.folder, 'pgbouncer.ini'), join(this.folder, 'users.txt')];
    const tracked = trackedParameters(['app.at_login']);
    writeFileSync(users, '"app" ""\n"postgres" ""\n');
    writeFileSync(
      ini,
      `[databases]
* = host=${host} port=${this.master.port} ${isMarked ? `connect_query='${connectQuery(tracked)}'` : ''}
[pgbouncer]
listen_addr = ${host}
listen_port = ${this.port}
unix_socket_dir =
auth_type = trust
auth_file = ${users}
admin_users = postgres
pool_mode = transaction
max_prepared_statements = 200
default_pool_size = ${this.#sessions}
server_round_robin = 1
server_login_retry = 0.1
client_login_timeout = 10
log_connections = 0
log_disconnections = 0
${isMarked ? `track_extra_parameters = ${tracked}` : ''}
`,
    );
    return ini;
  }

  async #startPool(isMarked = true): Promise<void> {
    const { uid, gid } = statSync(this.folder);
    this.#pool = spawn(program, [this.#writeIni(isMarked)], {
      stdio: ['ignore', 'ignore', 'pipe'],
      uid,
      gid,
      cwd: '/',
    });
    this.#pool.stderr?.on('data', (chunk: Buffer) => {
      this.log += chunk.toString();
    });
    await until('PgBouncer answers', () => this.command('SHOW VERSION'));
  }

  async #stopPool(): Promise<void> {
    if (this.#pool?.kill('SIGKILL')) await once(this.#pool, 'exit');
  }

  /** Ends all pooled connections. */
  async restartPool({ sessions = this.#sessions, isMarked = true } = {}): Promise<void> {
    await this.#stopPool();
    this.#sessions = sessions;
    await this.#startPool(isMarked);
  }

  /** Runs a command on PgBouncer's console. */
  async command(text: string): Promise<readonly Record<string, unknown>[]> {
    const client = await this.pooled({ user: 'postgres', database: 'pgbouncer' });
    return (await client.query(text).finally(() => client.end())).rows;
  }

  pooled(config: pg.ClientConfig = {}): Promise<pg.Client> {
    return this.direct({ port: this.port, ...config });
  }

  async direct(config: pg.ClientConfig = {}): Promise<pg.Client> {
    const client = new pg.Client({ host, port: this.master.port, user: 'app', database: 'app', ...config });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  /** A pooled connection for single messages of the protocol. `exchange` adds a Sync, and resolves with the rows. */
  async wire(): Promise<Wire> {
    const connection = new pg.Connection() as Wire['connection'];
    const ready = () =>
      new Promise<string[]>((resolve, reject) => {
        const rows: string[] = [];
        connection.removeAllListeners('dataRow').removeAllListeners('errorMessage');
        connection.on('dataRow', ({ fields }) => rows.push(fields.join()));
        let failure: unknown = null;
        connection.on('errorMessage', (error) => {
          failure = error;
        });
        connection.once('readyForQuery', () => (failure === null ? resolve(rows) : reject(failure)));
      });
    connection.on('error', () => undefined).connect(this.port, host);
    connection.startup({ user: 'app', database: 'app' });
    await ready();
    const exchange = (send: (connection: pg.Connection) => void) => {
      const answer = ready();
      send(connection);
      connection.sync();
      return answer;
    };
    return { connection, exchange };
  }

  /** Pauses the pool, swaps the roles of the servers, and resumes the pool. */
  async switchOver(): Promise<void> {
    const [old, next] = [this.master, this.#servers[1] ?? assert.fail('no standby')];
    await until('the standby streams', async () => {
      return (await old.poll("select from pg_stat_replication where state = 'streaming'")).length > 0;
    });
    await this.command('PAUSE');
    await old.stop();
    await next.query('select pg_promote()');
    this.#servers = [next, old];
    this.#writeIni();
    await this.command('RELOAD');
    await this.command('RESUME');
    await old.becomeStandbyOf(next, 'postgres');
    await old.start();
  }

  async remove(): Promise<void> {
    await this.#stopPool();
    await Promise.all(this.#servers.map((server) => server.remove()));
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Whether the error has the hint with which the module sends a client to the write port. */
export const isRefusal = (error: { readonly hint?: string }): boolean =>
  /port, by default 5000/.test(error.hint ?? '');
