/**
 * A server that only its caller can reach. It has no TCP port, and its socket lies in a folder that only the server's
 * user can enter. The caller's settings decide what the server itself can reach, such as an archive or a publisher.
 */

import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatConninfo } from '../core/formats/conninfo.js';
import { settingLine } from './configuration-change.js';
import { giveToOwner } from './copy/side-folder.js';
import { replaceFile } from './files/durable.js';
import { removeEntryAsync } from './files/durable-async.js';
import { removeScratch } from './files/scratch.js';
import { readPidFile } from './pid-file.js';
import { findServerProcess, signalProcess } from './processes.js';
import { bytesOfText } from './raw-text.js';
import { type CommandResult, runProgram } from './run-command.js';

export interface PrivateServerOptions {
  /** The subject of error messages, such as "the restored server". */
  readonly name: string;
  /** Holds the data. */
  readonly folder: string;
  /** A folder of `withSocketFolder`. It also gets the configuration files. */
  readonly sockets: string;
  readonly binDirectory: string;
  /** It only names the socket. */
  readonly port?: number;
  /** These replace the folder's postgresql.conf. The server still reads its postgresql.auto.conf. */
  readonly settings?: Readonly<Record<string, string>>;
  /** For the command line of postgres. */
  readonly args?: readonly string[];
  /** By default, every role can log in without a password. */
  readonly rejectsLogins?: boolean;
  readonly environment?: Readonly<Record<string, string>>;
  /** Replaces runProgram, for a caller that has its own way to run PostgreSQL's programs. */
  readonly run?: typeof runProgram;
  /** Gets each line of the log. */
  readonly onLine?: (line: string) => void;
  /** Such lines are left out of `log`. */
  readonly isNoise?: (line: string) => boolean;
}

/** Options for messages that a program can read. */
export const plainMessages = [
  'lc_messages=C',
  'log_line_prefix=',
  'log_destination=stderr',
  'log_min_messages=warning',
  'log_error_verbosity=default',
];

const usualPort = 5432;
const pollMs = 50;
const keptLines = 200;
/** The shutdown checkpoint of a large server takes minutes. */
const stopTimeoutMs = 3_600_000;

/** A socket's path must be short, so the folder is a temporary one. It belongs to the owner of `dataDirectory`. */
export async function withSocketFolder<T>(
  dataDirectory: string,
  purpose: string,
  work: (sockets: string) => Promise<T>,
): Promise<T> {
  const sockets = await mkdtemp(join(tmpdir(), `pgkeeper-${purpose}-`));
  try {
    await giveToOwner(dataDirectory, sockets);
    return await work(sockets);
  } finally {
    if (process.geteuid?.() === 0) removeScratch(sockets);
    else await removeEntryAsync(sockets);
  }
}

/** Writes the configuration files, and returns the arguments of postgres. These outrank every file. */
export function configurePrivateServer(options: PrivateServerOptions): readonly string[] {
  const { folder, sockets, port = usualPort, settings, args = [] } = options;
  const file = (name: string, text: string): string => {
    replaceFile(join(sockets, name), bytesOfText(text));
    return join(sockets, name);
  };
  const lines = Object.entries(settings ?? {}).map(([name, value]) => `${settingLine(name, value)}\n`);
  const fixed = [
    ...(settings === undefined ? [] : [`config_file=${file('postgresql.conf', lines.join(''))}`]),
    `hba_file=${file('pg_hba.conf', `local all all ${options.rejectsLogins === true ? 'reject' : 'trust'}\n`)}`,
    `ident_file=${file('pg_ident.conf', '')}`,
    'listen_addresses=',
    `unix_socket_directories="${sockets}"`,
    `port=${port}`,
    'logging_collector=off',
    ...plainMessages,
  ];
  return ['-D', folder, ...args, ...fixed.flatMap((one) => ['-c', one])];
}

/** The constructor starts the server. The caller must stop it, as `withPrivateServer` does. */
export class PrivateServer {
  /** The last lines of its log. */
  log: readonly string[] = [];
  readonly #options: PrivateServerOptions;
  #result: CommandResult | null = null;
  #partOfLine = '';

  constructor(options: PrivateServerOptions) {
    this.#options = options;
    const { folder, binDirectory, environment, run = runProgram } = options;
    void run(join(binDirectory, 'postgres'), configurePrivateServer(options), {
      timeoutMs: null,
      asOwnerOf: folder,
      ...(environment === undefined ? {} : { environment }),
      onOutput: (text) => this.#read(text),
    }).then((result) => {
      this.#result = result;
    });
  }

  get hasEnded(): boolean {
    return this.#result !== null;
  }

  conninfo(user: string, dbname: string): string {
    const { sockets: host, port = usualPort } = this.#options;
    const keywords = { host, port: String(port), user, dbname, hostaddr: '', sslmode: 'disable' };
    return formatConninfo(new Map(Object.entries(keywords)));
  }

  /** Waits until recovery has ended and the server takes sessions. False if it has exited instead. `signal` ends it. */
  async isUp(signal: AbortSignal, onPoll: () => void = () => undefined): Promise<boolean> {
    for (; ; await delay(pollMs)) {
      if (signal.aborted) {
        await this.abort();
        throw signal.reason;
      }
      if (this.hasEnded) return false;
      if (readPidFile(this.#options.folder).status === 'ready' && this.#postmaster() !== null) return true;
      onPoll();
    }
  }

  async untilUp(signal: AbortSignal): Promise<void> {
    if (!(await this.isUp(signal))) throw this.failure('does not start');
  }

  /** A fast shutdown. */
  async shutDown(): Promise<void> {
    if (!(await this.#stop('SIGINT'))) throw this.failure('did not shut down cleanly');
  }

  /** An immediate shutdown. Unlike a kill, it frees the shared memory. */
  async abort(): Promise<void> {
    await this.#stop('SIGQUIT');
  }

  failure(what: string): Error {
    const causes = [this.#result?.exit, extractFatalError(this.log)].filter(Boolean);
    return new Error([`${this.#options.name} ${what}`, ...causes].join(': '));
  }

  /** Also stops a postmaster that is not this process's child, as after a script's `pg_ctl restart`. */
  async #stop(signal: NodeJS.Signals): Promise<boolean> {
    let signalled: number | null = null;
    for (const until = performance.now() + stopTimeoutMs; performance.now() < until; await delay(pollMs)) {
      const pid = this.#postmaster();
      if (pid === null && this.#result !== null) return this.#result.ok;
      if (pid !== null && pid !== signalled) signalProcess(pid, signal);
      signalled = pid;
    }
    return false;
  }

  /** The server's user can write any pid into the file, so only a process of this server counts. */
  #postmaster(): number | null {
    const { pid } = readPidFile(this.#options.folder);
    return pid !== null && findServerProcess(this.#options.folder, pid) !== null ? pid : null;
  }

  #read(text: string): void {
    const { onLine, isNoise } = this.#options;
    const lines = (this.#partOfLine + text).split('\n');
    this.#partOfLine = lines.pop() ?? '';
    this.log = [...this.log, ...lines.filter((line) => isNoise?.(line) !== true)].slice(-keptLines);
    for (const line of lines) onLine?.(line);
  }
}

/** Starts the server. It is shut down cleanly after `work`, or immediately if that fails. */
export async function withPrivateServer<T>(
  options: PrivateServerOptions,
  work: (server: PrivateServer) => Promise<T>,
): Promise<T> {
  const server = new PrivateServer(options);
  try {
    const result = await work(server);
    await server.shutDown();
    return result;
  } catch (error) {
    await server.abort();
    throw error;
  }
}

/** The first fatal error of a log with its detail and hint, or else the last lines. */
export function extractFatalError(log: readonly string[]): string {
  const first = log.findIndex((line) => /^(FATAL|PANIC): /.test(line));
  const lines =
    first < 0 ? log.slice(-3) : log.slice(first, first + 3).filter((line) => !line.startsWith('LOG:'));
  return lines.join(' | ');
}
