/** Runs one `pgkeeper worker` as a child process, and reads its decisions from its JSON log file. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestServer } from './server.js';
import { until } from './until.js';

/** One logged decision. */
export interface Decision {
  readonly time: number;
  readonly node: string;
  readonly reason: string;
  readonly msg: string;
  readonly state: string;
  readonly epoch: number;
  readonly fields: Readonly<Record<string, unknown>>;
}

export interface WorkerOptions {
  readonly program: string;
  readonly server: TestServer;
  /** Null if the server's files have it, as after `init`. */
  readonly conninfo: string | null;
}

export class TestWorker {
  readonly logPath: string;
  /** The program that the next `start` runs. */
  program: string;
  /** The next `start` runs the worker under this command, such as nsenter. */
  wrapper: readonly string[] = [];
  readonly #options: WorkerOptions;
  #child: ChildProcess | null = null;
  /** The complete lines of the log that were last parsed, and their decisions. */
  #parsed: { readonly text: string; readonly decisions: readonly Decision[] } = { text: '', decisions: [] };

  constructor(options: WorkerOptions) {
    this.#options = options;
    this.program = options.program;
    this.logPath = join(options.server.folder, 'worker.log');
  }

  get pid(): number | null {
    return this.#child?.pid ?? null;
  }

  /** The worker's command-line arguments. */
  get command(): readonly string[] {
    const { server, conninfo } = this.#options;
    return [
      'worker',
      '-D',
      server.dataDirectory,
      ...(conninfo === null ? [] : ['-d', conninfo]),
      '--bin-directory',
      server.installation.binDirectory,
    ];
  }

  isRunning(): boolean {
    return this.#child !== null && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  start(extra: readonly string[] = [], environment: Readonly<Record<string, string>> = {}): void {
    const log = openSync(this.logPath, 'a');
    const args = [this.program, ...this.command, ...extra];
    const { namespace } = this.#options.server;
    const inNamespace = namespace === null ? [] : ['ip', 'netns', 'exec', namespace];
    const [command = '', ...before] = [...inNamespace, ...this.wrapper, process.execPath];
    this.#child = spawn(command, [...before, ...args], {
      stdio: ['ignore', log, log],
      // Linux shares the CPU among sessions, and every backend has its own. On a real host the worker has one too.
      detached: true,
      cwd: '/',
      env: { ...this.#environment(), ...environment },
    });
    closeSync(log);
  }

  /** Leaves out the caller's PG* and PGKEEPER_* variables, so that they cannot affect a test. */
  #environment(): NodeJS.ProcessEnv {
    const own = Object.entries(process.env).filter(([name]) => !/^(PG|PGKEEPER_)/.test(name));
    // TESTBED_NODE lets the cleanup find the processes that the worker starts.
    const { environment, folder } = this.#options.server;
    return {
      ...Object.fromEntries(own),
      PGKEEPER_TEST_UNWATCHED_DISK: tmpdir(),
      ...environment,
      TESTBED_NODE: folder,
    };
  }

  signal(signal: NodeJS.Signals): void {
    if (this.isRunning()) this.#child?.kill(signal);
  }

  freeze(): void {
    this.signal('SIGSTOP');
  }

  thaw(): void {
    this.signal('SIGCONT');
  }

  killNow(): void {
    this.signal('SIGKILL');
  }

  async kill(): Promise<void> {
    this.killNow();
    await until('the worker has exited', () => !this.isRunning(), 10_000, 5);
  }

  /** Sends SIGTERM, as systemd does. Resolves to the exit code. */
  async stop(timeoutMs = 15_000): Promise<number | null> {
    this.signal('SIGTERM');
    await until('the worker has stopped', () => !this.isRunning(), timeoutMs, 5);
    return this.#child?.exitCode ?? null;
  }

  log(): string {
    return existsSync(this.logPath) ? readFileSync(this.logPath, 'utf8') : '';
  }

  decisions(since = 0): readonly Decision[] {
    const log = this.log();
    const text = log.slice(0, log.lastIndexOf('\n') + 1);
    const known = text.startsWith(this.#parsed.text) ? this.#parsed : { text: '', decisions: [] };
    const added = text.slice(known.text.length).split('\n').flatMap(decisionOf);
    this.#parsed = { text, decisions: [...known.decisions, ...added] };
    return this.#parsed.decisions.filter(({ time }) => time >= since);
  }

  async untilDecision(reason: string, since = 0, timeoutMs = 30_000): Promise<Decision> {
    return until(
      `${this.#options.server.name} decides ${reason}`,
      () => this.decisions(since).find((decision) => decision.reason === reason),
      timeoutMs,
    );
  }
}

function decisionOf(line: string): readonly Decision[] {
  if (!line.startsWith('{')) return [];
  try {
    const fields = JSON.parse(line) as Record<string, unknown>;
    const { time, node, reason, msg, state, epoch } = fields;
    if (typeof reason !== 'string') return [];
    return [
      {
        time: Number(time),
        node: String(node),
        reason,
        msg: String(msg),
        state: String(state),
        epoch: Number(epoch),
        fields,
      },
    ];
  } catch {
    return [];
  }
}
