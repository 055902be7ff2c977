/**
 * A small application with one connection, which it opens with its framework's defaults from DATABASE_URL.
 *
 * It reads lines of the form `MODE ACTION ARGUMENT`, and answers each with a line of JSON: `result`, or `error` with
 * the text that its framework shows. It never retries. With APP_REMEDY, it does what docs/pool-frameworks.md advises.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

/** `alone` uses no transaction of its own, and `request` is that within a web request. The others use one, and say how it ends. */
export type Mode = 'alone' | 'request' | 'commit' | 'rollback';

/** The result of each action. The table `posts` has an id and a title. */
interface Results {
  readonly version: string;
  /** Runs the SQL. */
  readonly execute: unknown;
  /** Inserts the title, and returns the generated id. */
  readonly add: number;
  /** The title of that id. */
  readonly find: string;
  /** All titles, in the order of their ids. */
  readonly list: readonly string[];
  /** The same, fetched piece by piece. */
  readonly stream: readonly string[];
  /** Only PDO: the same, with a scrollable cursor. */
  readonly scroll: readonly string[];
  /** Only psycopg: the numbers below the argument, each from a prepared statement of its own. */
  readonly count: readonly number[];
}

export type Command = readonly [program: string, ...args: string[]];

export class Client {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  #log = '';

  constructor([program, ...args]: Command, cwd: string, env: NodeJS.ProcessEnv) {
    this.#child = spawn(program, args, { cwd, env });
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
    const keep = (text: unknown): void => {
      this.#log += String(text);
    };
    this.#child.stderr.on('data', keep);
    for (const source of [this.#child, this.#child.stdin]) source.on('error', keep);
  }

  async ask<Action extends keyof Results>(
    mode: Mode,
    action: Action,
    argument: string | number = '-',
  ): Promise<Results[Action]> {
    const request = `${mode} ${action} ${argument}`;
    this.#child.stdin.write(`${request}\n`);
    const { value, done } = await this.#lines.next();
    if (done === true || !value.startsWith('{'))
      throw new Error(`${request}: the application gave no answer: ${value ?? ''}\n${this.#log}`);
    const { result, error } = JSON.parse(value);
    if (error !== undefined) throw new Error(`${request}: ${error}`);
    return result;
  }

  stop(): void {
    this.#child.kill('SIGKILL');
  }
}
