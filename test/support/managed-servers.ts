/** Servers on loopback that another failover manager runs, and the means to move them to pgkeeper. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { findPostgres, type PostgresInstallation } from '../../src/process/find-postgres.js';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../src/testbed/writer.js';
import { atExit } from './at-exit.js';
import { environment, pgkeeper, program, shortUpkeep } from './command-line.js';
import { killGuardsIn } from './guards.js';
import { assertNoneLost, assertNoOverlap, withLogs } from './safety.js';
import { keepalive } from './setup-host.js';

export const host = '127.0.0.1';

/** Null without the PostgreSQL that has repmgr and pg_auto_failover (scripts/debian-files.mjs). */
export function managersInstallation() {
  const { status, stdout } = spawnSync('pg_config-managers', ['--bindir'], { encoding: 'utf8' });
  return status === 0 ? findPostgres(stdout.trim()) : null;
}

export class ManagedServers {
  readonly folder = makeTestFolder();
  readonly servers: TestServer[] = [];
  readonly passwordFile = join(this.folder, 'password');
  readonly #installation: PostgresInstallation;
  readonly #children: ChildProcess[] = [];
  readonly #others: TestServer[] = [];
  #writer: Writer | null = null;

  constructor(installation: PostgresInstallation) {
    this.#installation = installation;
    writeFileSync(this.passwordFile, 'keeper-secret\n', { mode: 0o600 });
    atExit(() => this.#kill());
  }

  /** Makes no data. A server that is no node, such as a monitor, is not among `servers`. */
  async add(name: string, settings = {}, isNode = true) {
    const server = new TestServer({
      ...{ name, host, settings, installation: this.#installation, folder: this.folder },
      port: await freePort(host),
      environment: { HOME: join(this.folder, name) },
    });
    (isNode ? this.servers : this.#others).push(server);
    return server;
  }

  #asOwner(home: string) {
    const { uid, gid } = statSync(this.folder);
    const PATH = `${this.#installation.binDirectory}:${process.env['PATH']}`;
    return { uid, gid, cwd: home, env: { HOME: home, PATH, XDG_RUNTIME_DIR: home, PGUSER: 'postgres' } };
  }

  /** Runs a program as the servers' owner. */
  async run({ folder }: Pick<TestServer, 'folder'>, command: string, ...args: readonly string[]) {
    return (await promisify(execFile)(command, args, { ...this.#asOwner(folder), timeout: 120_000 })).stdout;
  }

  /** Starts a program as the servers' owner, in a process group of its own. */
  start(home: string, command: string, ...args: readonly string[]) {
    return this.#spawn(join(home, `${command}.log`), command, args, this.#asOwner(home));
  }

  #spawn(logFile: string, command: string, args: readonly string[], options: object) {
    const log = openSync(logFile, 'a');
    const child = spawn(command, args, { ...options, detached: true, stdio: ['ignore', log, log] });
    closeSync(log);
    this.#children.push(child);
    return child;
  }

  async stop(child: ChildProcess) {
    if (child.kill('SIGTERM')) await once(child, 'exit');
  }

  /** `init` or `join` without units. */
  setUpWords(command: 'init' | 'join', ...more: readonly string[]) {
    const own =
      command === 'init' ? ['--set', keepalive, '--passfile', join(this.folder, 'secret', 'pgpass')] : [];
    return [command, '--no-service', '--password-file', this.passwordFile, ...own, ...more];
  }

  /** Plain `init` on the first server, and plain `join` on the others. */
  adoptionWords(server: TestServer) {
    const [first] = this.servers as [TestServer];
    const flags = ['-D', server.dataDirectory, '--name', server.name, '--host', host];
    if (server === first) return this.setUpWords('init', ...flags);
    return this.setUpWords('join', ...flags, '--from', `${host}:${first.port}`);
  }

  /** The command must succeed. Then the worker starts. Returns the command's output. */
  async setUp(server: TestServer, words = this.adoptionWords(server)) {
    const outcome = await pgkeeper(words, server.environment);
    assert.equal(outcome.code, 0, outcome.out + outcome.err);
    const env = environment({ ...server.environment, ...shortUpkeep, TESTBED_NODE: server.dataDirectory });
    const args = [program, 'worker', '-D', server.dataDirectory, '--log-format', 'text'];
    this.#spawn(join(server.folder, 'worker.log'), process.execPath, args, { env });
    return outcome;
  }

  async startWriter(master: TestServer) {
    await createWritesTable(master);
    this.#writer = new Writer({ servers: this.servers, number: 0, pauseMs: 50 });
    this.#writer.start();
  }

  /** The first value of `sql` on each server. */
  values(sql: string) {
    return Promise.all(
      this.servers.map(async (server) => Object.values((await server.query(sql))[0] ?? {})[0]),
    );
  }

  /** The slots of each server that are not pgkeeper's. */
  otherSlots() {
    return this.values(
      "select coalesce(string_agg(slot_name, ' ' order by slot_name), '') from pg_replication_slots where slot_name !~ '^pgkeeper_'",
    );
  }

  async untilNoProblem(server: TestServer) {
    const passes = async () => {
      const { code, out } = await pgkeeper(['check', '-D', server.dataDirectory], server.environment);
      assert.equal(code, 0, out);
      return out;
    };
    return until('check finds no problem', passes, 60_000, 1500);
  }

  /** Kills the master's server. Returns the next master once all stream from it, and no acknowledged row is missing. */
  async crash(master: TestServer, { mayLoseRows = false } = {}) {
    const writer = this.#writer ?? assert.fail('no writer runs');
    const killedAt = performance.now();
    master.kill();
    const first = await until(
      'another node takes writes',
      () => writer.firstSince(killedAt, master.name),
      60_000,
    );
    const next = this.servers.find(({ name }) => name === first.server) as TestServer;
    const streams = "select from pg_stat_replication where state = 'streaming' and usename = 'pgkeeper'";
    const allStream = async () => (await next.poll(streams)).length === this.servers.length - 1;
    await until('the other nodes stream from the new master', allStream, 90_000, 300);
    await writer.stop();
    const audit = await auditWrites([writer], next);
    if (!mayLoseRows) assertNoneLost(audit.lost, next.name);
    assertNoOverlap(audit.overlapMs);
    return next;
  }

  /** Removes everything afterwards. A failure gets the ends of all logs. */
  async during(work: () => Promise<void>) {
    try {
      await work();
    } catch (error) {
      const logs = [...this.servers, ...this.#others]
        .flatMap(({ folder }) => readdirSync(folder).map((name) => join(folder, name)))
        .filter((path) => path.endsWith('.log'))
        .map(
          (path) => `== ${path.slice(dirname(dirname(path)).length)}\n${readFileOrEmpty(path).slice(-2500)}`,
        );
      throw withLogs(error, logs.join('\n'));
    } finally {
      await this.#writer?.stop();
      this.#kill();
      await Promise.all([...this.servers, ...this.#others].map((server) => server.remove()));
      rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
    }
  }

  #kill() {
    for (const { pid, exitCode, signalCode } of this.#children.splice(0))
      if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 'SIGKILL');
    killGuardsIn(this.folder);
    for (const server of [...this.servers, ...this.#others]) server.kill();
  }
}
