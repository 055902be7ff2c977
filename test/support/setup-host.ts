/** A host on which tests run `init`, `join` and `uninstall` as a user would, and which they can clean up. */

import { type StdioOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chownSync,
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { withKeywords } from '../../src/core/formats/conninfo.js';
import { ownerFor } from '../../src/host/machine/owner.js';
import { openClient } from '../../src/postgres/client/connect.js';
import { withRightsOfAsync } from '../../src/process/change-user.js';
import { localConninfo, readDataDirectory } from '../../src/process/data-directory.js';
import { ownerOfServers } from '../../src/process/default-owner.js';
import { findPostgres } from '../../src/process/find-postgres.js';
import { endAllProcesses } from '../../src/process/kill.js';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { runProgram } from '../../src/process/run-command.js';
import { removeStaleLocks } from '../../src/process/start-traces.js';
import { environment, type Outcome, program, shortUpkeep } from './command-line.js';
import { gateOptions } from './default-gate.js';
import { guardsIn, killGuardsIn } from './guards.js';

export const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] || null);
export const keepalive = `pg_keeper.keepalive_time=${process.env['PGKEEPER_TEST_KEEPALIVE_MS'] ?? 1000}ms`;

export function setupFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-setup-'));
  const owner = ownerOfServers();
  if (owner !== null) chownSync(folder, owner.uid, owner.gid);
  return folder;
}

export class SetupHost {
  readonly name: string;
  readonly data: string;
  /** False leaves dynamic_library_path alone. The server then has the gate only if it is installed. */
  findsGate = true;
  /** More variables for the worker. */
  workerEnvironment: Readonly<Record<string, string>> = {};
  readonly #folder: string;
  readonly #prefix: readonly string[];
  #worker: ReturnType<typeof spawn> | null = null;

  constructor(folder: string, name: string, namespace?: string) {
    this.name = name;
    this.data = join(folder, name);
    this.#folder = folder;
    this.#prefix = namespace === undefined ? [] : ['ip', 'netns', 'exec', namespace];
  }

  #spawn(args: readonly string[], stdio: StdioOptions, extra = {}, path = program) {
    const [first = '', ...rest] = [...this.#prefix, process.execPath, path, ...args];
    return spawn(first, rest, { env: environment(extra), stdio });
  }

  run(args: readonly string[], extra = {}, path = program): Promise<Outcome> {
    const child = this.#spawn(args, ['ignore', 'pipe', 'pipe'], extra, path);
    const text = { out: '', err: '' };
    child.stdout?.on('data', (chunk) => (text.out += chunk));
    child.stderr?.on('data', (chunk) => (text.err += chunk));
    return new Promise((resolve) => child.on('close', (code) => resolve({ code, ...text })));
  }

  /** `init` or `join` for this host's directory, without a unit. */
  setUp(command: 'init' | 'join', ...more: readonly string[]): Promise<Outcome> {
    const own = ['-D', this.data, '--name', this.name, '--bin-directory', installation.binDirectory];
    const gate = this.findsGate ? gateOptions(installation, more) : [];
    return this.run([command, ...own, '--no-service', ...gate, ...more]);
  }

  /** `path` may be the program of another release. */
  startWorker(path = program, extra = {}): void {
    const log = openSync(join(this.#folder, `${this.name}.log`), 'a');
    this.#worker = this.#spawn(
      ['worker', '-D', this.data, '--log-format', 'text'],
      ['ignore', log, log],
      {
        ...shortUpkeep,
        ...this.workerEnvironment,
        TESTBED_NODE: this.data,
        ...extra,
      },
      path,
    );
    closeSync(log);
  }

  async killWorker(): Promise<void> {
    const worker = this.#worker;
    if (worker !== null && this.workerRuns && worker.kill('SIGKILL')) await once(worker, 'exit');
  }

  get workerRuns(): boolean {
    return this.#worker?.exitCode === null && this.#worker.signalCode === null;
  }

  get workerPid(): number | undefined {
    return this.#worker?.pid;
  }

  get workerLog(): string {
    return readFileOrEmpty(join(this.#folder, `${this.name}.log`));
  }

  text(file: string): string {
    return readFileSync(join(this.data, file), 'utf8');
  }

  /** Runs a statement as the superuser, through the socket. */
  async query(sql: string, values: readonly unknown[] = []) {
    const directory = readDataDirectory(this.data);
    const owner = ownerFor(this.data);
    const conninfo = withKeywords(localConninfo(directory), { user: owner.name, dbname: 'postgres' });
    const options = { applicationName: 'test', connectTimeoutMs: 10_000 };
    const client = await withRightsOfAsync(owner, () => openClient(conninfo, options));
    try {
      await client.query('set search_path = public');
      return (await client.query(sql, [...values])).rows;
    } finally {
      await client.end();
    }
  }

  /** Uses pg_ctl. A session that waits in pg_promote() can conflict with the WAL that remains to be replayed. */
  promote(): Promise<void> {
    return this.pgCtl('promote');
  }

  async pgCtl(...args: readonly string[]): Promise<void> {
    const pgCtl = join(installation.binDirectory, 'pg_ctl');
    const options = { timeoutMs: 60_000, asOwnerOf: this.data };
    const { ok, output } = await runProgram(pgCtl, [...args, '--wait', '-D', this.data], options);
    if (!ok) throw new Error(output);
  }

  crash(): Promise<boolean> {
    return endAllProcesses(this.data, 10_000);
  }

  /** Kills worker, guard and server. */
  async switchOff(): Promise<void> {
    this.#worker?.kill('SIGKILL');
    this.#worker = null;
    killGuardsIn(this.data);
    if (existsSync(this.data)) await this.crash();
  }

  /** Starts the server as its unit would in a new boot. */
  async boot(): Promise<void> {
    // The killed postmaster may still be a zombie, which no real boot has.
    removeStaleLocks(this.data);
    const mark = join(this.data, 'pgkeeper.boot');
    if (existsSync(mark))
      writeFileSync(mark, JSON.stringify({ ...JSON.parse(readFileOrEmpty(mark)), boot: 'the one before' }));
    const fenced = await this.run(['fence-after-boot', '-D', this.data]);
    if (fenced.code !== 0) throw new Error(fenced.err);
    const log = `${this.data}.start.log`;
    const args = ['start', '--wait', '-D', this.data, '-l', log];
    const options = { timeoutMs: 90_000, asOwnerOf: this.data };
    const { ok, output } = await runProgram(join(installation.binDirectory, 'pg_ctl'), args, options);
    if (!ok) throw new Error(`${output}\n${readFileOrEmpty(log)}`);
  }

  async remove(): Promise<void> {
    this.#worker?.kill('SIGKILL');
    if (!existsSync(this.data)) return;
    for (const pid of guardsIn(this.data)) process.kill(pid, 'SIGKILL');
    const [pid, , , port, socket] = readFileOrEmpty(join(this.data, 'postmaster.pid')).split('\n');
    // An immediate shutdown removes the shared memory and the socket.
    if (existsSync(`/proc/${pid}/cwd`) && Number(pid) > 1) process.kill(Number(pid), 'SIGQUIT');
    await new Promise((resolve) => setTimeout(resolve, 300));
    await this.crash();
    for (const ending of socket ? ['', '.lock'] : [])
      rmSync(`${socket}/.s.PGSQL.${port}${ending}`, { force: true });
    // The third server on one port gets a socket folder in its owner's home.
    if (socket?.includes(`/socket-${this.name}-`)) {
      rmdirSync(socket);
      if (readdirSync(dirname(socket)).length === 0) rmdirSync(dirname(socket));
    }
  }
}
