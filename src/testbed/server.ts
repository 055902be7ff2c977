/**
 * One real PostgreSQL server that a test can create, start, kill, freeze, thaw and remove. If this process is
 * root, the server runs as an ordinary user, because PostgreSQL refuses to run as root.
 */

import { existsSync, readFileSync, statSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import pg from 'pg';
import { withKeywords } from '../core/formats/conninfo.js';
import { queryWithTimeout } from '../postgres/client/connect.js';
import { KeptSession } from '../postgres/client/kept-session.js';
import { changeConfiguration } from '../process/configuration-change.js';
import { copyFrom } from '../process/copy/base-copy.js';
import { replaceFile } from '../process/files/durable.js';
import type { PostgresInstallation } from '../process/find-postgres.js';
import { endAllProcesses } from '../process/kill.js';
import { readPidFile } from '../process/pid-file.js';
import { hasServerProcess, serverProcesses } from '../process/processes.js';
import { describeFailure, runProgram } from '../process/run-command.js';
import { releaseMemory } from './leftovers.js';
import { freshFolder } from './owned-folder.js';
import { baseSettings } from './server-settings.js';
import { until } from './until.js';

export interface ServerOptions {
  readonly name: string;
  /** Parent folder. The data directory, log and socket go into a subfolder named after the server. */
  readonly folder: string;
  readonly port: number;
  readonly host: string;
  readonly installation: PostgresInstallation;
  /** Network namespace the server lives in; null = this process's. Needs root. */
  readonly namespace?: string | null;
  /** Extra lines for postgresql.conf. */
  readonly settings: Readonly<Record<string, string>>;
  /** Extra environment variables for the server's programs and its worker. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Extra keywords for every conninfo that points to this server. */
  readonly keywords?: Readonly<Record<string, string>>;
}

const commandTimeoutMs = 60_000;
/** Timeout for a reply. A frozen server accepts connections but never answers. */
const answerTimeoutMs = 5000;

export class TestServer {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly folder: string;
  readonly dataDirectory: string;
  readonly installation: PostgresInstallation;
  readonly namespace: string | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly #keywords: Readonly<Record<string, string>>;
  #settings: Readonly<Record<string, string>>;
  readonly #session = new KeptSession('testbed');
  #removed = false;

  constructor(options: ServerOptions) {
    this.name = options.name;
    this.host = options.host;
    this.port = options.port;
    this.installation = options.installation;
    this.namespace = options.namespace ?? null;
    this.folder = join(options.folder, options.name);
    this.dataDirectory = join(this.folder, 'data');
    this.#settings = options.settings;
    this.environment = options.environment ?? {};
    this.#keywords = options.keywords ?? {};
    if (!existsSync(this.folder)) freshFolder(options.folder, options.name);
  }

  /** A TCP conninfo, by default for the superuser. Test servers use trust authentication. */
  conninfo(user = 'postgres', database = 'postgres'): string {
    const words = `host=${this.host} port=${this.port} user=${user} dbname=${database}`;
    return withKeywords(words, this.#keywords);
  }

  async initialise(initdbOptions: readonly string[] = []): Promise<void> {
    const more = '-U postgres -A trust --no-sync -E UTF8 --locale=C'.split(' ');
    await this.#command('initdb', ['-D', this.dataDirectory, ...more, ...initdbOptions]);
    await appendFile(
      join(this.dataDirectory, 'pg_hba.conf'),
      'host all all all trust\nhost replication all all trust\n',
    );
    await this.writeSettings();
  }

  async writeSettings(): Promise<void> {
    const all = {
      ...baseSettings,
      port: String(this.port),
      listen_addresses: this.host,
      unix_socket_directories: this.folder,
      cluster_name: this.name,
      ...this.#settings,
    };
    const text = Object.entries(all).map(([name, value]) => `${name} = '${value.replaceAll("'", "''")}'`);
    const conf = join(this.dataDirectory, 'testbed.conf');
    replaceFile(conf, `${text.join('\n')}\n`);
    const main = join(this.dataDirectory, 'postgresql.conf');
    if (!readFileSync(main, 'utf8').includes('testbed.conf'))
      await appendFile(main, "include 'testbed.conf'\n");
  }

  /** Changes lines of the configuration file and reloads a running server. */
  async changeSettings(changes: Readonly<Record<string, string>>): Promise<void> {
    this.#settings = { ...this.#settings, ...changes };
    await this.writeSettings();
    if (this.isRunning()) await this.query('select pg_reload_conf()');
  }

  /**
   * Makes this server a standby of `source` by a base backup, without starting it. `tablespaces` are OLD=NEW
   * mappings.
   */
  async copyOf(source: TestServer, user: string, tablespaces: readonly string[] = []): Promise<void> {
    await copyFrom({
      source: source.conninfo(user),
      dataDirectory: this.dataDirectory,
      binDirectory: this.installation.binDirectory,
      tablespaces,
    });
    await this.becomeStandbyOf(source, user);
  }

  /** Configures an existing copy of `source` as its standby, without starting it. */
  async becomeStandbyOf(source: TestServer, user: string): Promise<void> {
    await this.writeSettings();
    changeConfiguration(join(this.dataDirectory, 'postgresql.auto.conf'), {
      primary_conninfo: source.#conninfoFor(this.name, user),
      'pg_keeper.fenced': null,
      synchronous_standby_names: null,
    });
    replaceFile(join(this.dataDirectory, 'standby.signal'), '');
  }

  /** The primary_conninfo for streaming from this server. `applicationName` may contain any character. */
  #conninfoFor(applicationName: string, user: string): string {
    return withKeywords(`host=${this.host} port=${this.port} user=${user}`, {
      ...this.#keywords,
      application_name: applicationName,
    });
  }

  /**
   * Re-points a running standby to `source` (null = no upstream), optionally under another name. Waits until
   * that takes effect.
   */
  async follow(source: TestServer | null, applicationName = this.name, user = 'postgres'): Promise<void> {
    const conninfo = source === null ? '' : source.#conninfoFor(applicationName, user);
    const [before] = await this.query<{ pid: number }>('select pid from pg_stat_wal_receiver');
    await this.query(`alter system set primary_conninfo = ${pg.escapeLiteral(conninfo)}`);
    await this.query('select pg_reload_conf()');
    await until(`${this.name} follows ${source?.name ?? 'nobody'}`, async () => {
      const [now] = await this.query<{ pid: number; status: string }>(
        'select pid, status from pg_stat_wal_receiver',
      );
      return source === null ? now === undefined : now?.status === 'streaming' && now.pid !== before?.pid;
    });
  }

  start(): Promise<void> {
    return this.#control('start', '-l', join(this.folder, 'postgres.log'));
  }

  async stop(mode: 'fast' | 'immediate' | 'smart' = 'fast'): Promise<void> {
    if (this.isRunning()) await this.#control('stop', '-m', mode);
  }

  restart(): Promise<void> {
    return this.#control('restart', '-l', join(this.folder, 'postgres.log'));
  }

  #control(action: string, ...more: readonly string[]): Promise<void> {
    return this.#command('pg_ctl', [action, '-D', this.dataDirectory, '-w', '-s', ...more]);
  }

  isRunning(): boolean {
    return existsSync(this.dataDirectory) && hasServerProcess(this.dataDirectory);
  }

  /** Sends SIGKILL to all the server's processes, like a power failure. Does not wait for them to exit. */
  kill(): void {
    // A postmaster that saw a child die first would begin crash recovery, and look alive for a moment.
    this.#signal('SIGSTOP', 'SIGKILL');
  }

  freeze(): void {
    this.#signal('SIGSTOP');
  }

  thaw(): void {
    this.#signal('SIGCONT');
  }

  signalPostmaster(signal: NodeJS.Signals): void {
    const { pid } = readPidFile(this.dataDirectory);
    if (pid === null) throw new Error(`no postmaster runs in ${this.dataDirectory}`);
    process.kill(pid, signal);
  }

  #signal(...signals: readonly NodeJS.Signals[]): void {
    const processes = serverProcesses(this.dataDirectory);
    for (const signal of signals)
      for (const { pid } of processes) {
        try {
          process.kill(pid, signal);
        } catch {
          // The process has already exited.
        }
      }
  }

  /** Opens a session. The caller must close it. */
  async connect(user = 'postgres', database = 'postgres'): Promise<pg.Client> {
    const client = new pg.Client({
      host: this.host,
      port: this.port,
      user,
      database,
      connectionTimeoutMillis: answerTimeoutMs,
      query_timeout: 30_000,
    });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  async query<Row extends pg.QueryResultRow>(
    text: string,
    values: readonly unknown[] = [],
    user = 'postgres',
    database = 'postgres',
  ): Promise<Row[]> {
    const client = await this.connect(user, database);
    try {
      return (await client.query<Row>(text, [...values])).rows;
    } finally {
      await client.end().catch(() => undefined);
    }
  }

  /** Like `query`, but reuses one session. Use it for polling, because each new session forks a backend. */
  async poll<Row extends pg.QueryResultRow>(text: string, values: readonly unknown[] = []): Promise<Row[]> {
    const result = await this.#session.run(this.conninfo(), answerTimeoutMs, (client) =>
      queryWithTimeout(client, text, values, answerTimeoutMs),
    );
    return result.rows as Row[];
  }

  /** Sends what a plain `kill` sends. The session of `poll` must not hold the shutdown up. */
  beginSmartShutdown(): void {
    this.#session.end();
    this.signalPostmaster('SIGTERM');
  }

  /** Idempotent. Also kills a server that a worker has restarted in the meantime. */
  async remove(): Promise<void> {
    if (this.#removed) return;
    this.#removed = true;
    this.#session.end();
    if (!existsSync(this.dataDirectory)) return;
    this.thaw();
    await endAllProcesses(this.dataDirectory, 10_000);
    releaseMemory(this.dataDirectory);
  }

  async #command(name: string, args: readonly string[]): Promise<void> {
    const program = join(this.installation.binDirectory, name);
    const options = { timeoutMs: commandTimeoutMs, environment: this.environment };
    const result =
      this.namespace === null
        ? await runProgram(program, args, { ...options, asOwnerOf: this.folder })
        : await runProgram(
            'ip',
            ['netns', 'exec', this.namespace, ...this.#asOwner(), program, ...args],
            options,
          );
    if (!result.ok)
      throw new Error(`${this.name}: ${describeFailure(name, result, commandTimeoutMs)}${this.lastLog()}`);
  }

  /** Drops privileges after entering the namespace, because entering needs root. */
  #asOwner(): readonly string[] {
    const { uid, gid } = statSync(this.folder);
    return ['setpriv', `--reuid=${uid}`, `--regid=${gid}`, '--clear-groups'];
  }

  /** The whole server log. */
  log(): string {
    const path = join(this.folder, 'postgres.log');
    return existsSync(path) ? readFileSync(path, 'utf8').trim() : '';
  }

  /** The last lines of the log, for error messages. */
  lastLog(): string {
    return `\n${this.log().split('\n').slice(-8).join('\n')}`;
  }
}
