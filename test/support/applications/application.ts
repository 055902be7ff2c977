/**
 * A process that writes through the pool of a real driver, with the driver's defaults and without retries.
 *
 * Its arguments are the driver, the URI, the table, the pause in ms after each transaction, and the first id of each
 * writer. The pool has as many connections as there are writers. A transaction inserts one row, and prints one line: the id,
 * the time in ms since 1970, and the error if there was one. The process ends when its stdin does.
 *
 * These variables change that:
 * - APP_WAIT_AFTER is 0 or 1. Each writer waits for a line on stdin after that many commits. With 0, the process
 *   prints "waiting", and makes its pool only after that line.
 * - APP_BULK is `copy` or `statement`. Each transaction after the first commit sends 8 MB in that way to the column `data`. No
 *   BEGIN comes before it, so that the data is what meets a paused pool.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { writesTable } from '../../../src/testbed/writer.js';
import { environment } from '../command-line.js';

const sourceOf = (name: string): string =>
  fileURLToPath(new URL(`../../../../test/support/applications/${name}`, import.meta.url));
const python = ['python3-13', sourceOf('python_app.py')] as const;
const node = [process.execPath, sourceOf('node-app.mjs')] as const;

const commands = {
  psycopg: python,
  asyncpg: python,
  // The optimizing compiler would take a core from the cluster for the first minutes.
  jdbc: ['java-13', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData', sourceOf('JdbcApp.java')],
  'node-postgres': node,
  'postgres.js': node,
} as const;

export type Driver = keyof typeof commands;
export const drivers = Object.keys(commands) as readonly Driver[];

export const pauseMs = 100;
const idsPerWriter = 1_000_000;
let nextId = 1000 * idsPerWriter;

export interface Transaction {
  readonly id: number;
  /** When it ended, by Date.now(). */
  readonly at: number;
  /** '' = the commit was acknowledged. */
  readonly error: string;
}

export interface Workload {
  /** Default: 3. */
  readonly writers?: number;
  readonly table?: string;
}

export class Application {
  readonly driver: Driver;
  /** What the process wrote to stderr, and how it ended. */
  log = '';
  /** It has printed "waiting". */
  isWaiting = false;
  /** The transactions of each writer, in order. */
  readonly #byWriter: readonly Transaction[][];
  readonly #child: ChildProcess;

  constructor(
    driver: Driver,
    uri: string,
    variables: Readonly<Record<string, string>>,
    { writers = 3, table = writesTable }: Workload = {},
  ) {
    this.driver = driver;
    this.#byWriter = Array.from({ length: writers }, () => []);
    const base = nextId;
    nextId += writers * idsPerWriter;
    const firstIds = this.#byWriter.map((_, writer) => String(base + writer * idsPerWriter));
    const command = [...commands[driver], driver, uri, table, String(pauseMs), ...firstIds];
    const [program = '', ...args] = command;
    const child = spawn(program, args, { env: environment(variables) });
    this.#child = child;
    createInterface(child.stdout).on('line', (line) => {
      this.isWaiting ||= line === 'waiting';
      const [id, at, ...words] = line.split(' ');
      const transaction = { id: Number(id), at: Number(at), error: words.join(' ') };
      this.#byWriter[Math.floor((transaction.id - base) / idsPerWriter)]?.push(transaction);
    });
    child.stderr.on('data', (chunk: Buffer) => {
      this.log += chunk.toString();
    });
    child.on('exit', (code, signal) => {
      this.log += `The process ended with ${signal ?? code}.\n`;
    });
  }

  /** Ends the wait of APP_WAIT_AFTER. */
  goOn(): void {
    this.#child.stdin?.write('\n');
  }

  get acknowledged(): readonly Transaction[] {
    return this.#byWriter.flat().filter(({ error }) => error === '');
  }

  errorsSince(since: number): readonly string[] {
    return this.#byWriter.flat().flatMap(({ at, error }) => (at >= since && error !== '' ? [error] : []));
  }

  /** Whether each writer has had `count` commits acknowledged since then. */
  writesSince(since: number, count = 1): boolean {
    return this.#byWriter.every(
      (all) => all.filter(({ at, error }) => at >= since && error === '').length >= count,
    );
  }

  /** The longest time that one writer went without an acknowledged commit, from `since` until now, less one pause. */
  longestWaitMs(since: number): number {
    const gaps = this.#byWriter.flatMap((all) => {
      const commits = all.flatMap(({ at, error }) => (at >= since && error === '' ? [at] : []));
      return [...commits, Date.now()].map((at, i) => at - (commits[i - 1] ?? since - pauseMs));
    });
    return gaps.reduce((a, b) => Math.max(a, b)) - pauseMs;
  }

  stop(): void {
    this.#child.kill('SIGKILL');
  }
}
