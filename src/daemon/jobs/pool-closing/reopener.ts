/**
 * A psql that opens a closed pool when the worker ends, even by SIGKILL. PgBouncer itself never undoes a PAUSE. The psql
 * is logged in to the console, and sends its commands when the pipe from the worker closes.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { delimiter } from 'node:path';
import { keywordOf, withKeywords } from '../../../core/formats/conninfo.js';
import { closureName, restoreCommands, resumeLookups } from '../../../postgres/upkeep/pool-closure.js';
import { messageOf } from '../../../text/error-text.js';
import { oneLine } from '../../../text/one-line.js';

export interface ReopenerOptions {
  /** The console's conninfo with its password. */
  readonly login: string;
  readonly cause: string;
  /** The pool's query_wait_timeout before the closure, if it is known. */
  readonly formerWait: string | null;
  /** The folder of PostgreSQL's programs. Without it, PATH must have psql. */
  readonly binDirectory: string | null;
  readonly onFailure: (why: string) => void;
}

export class Reopener {
  readonly #child: ChildProcess;
  #isRunning = true;

  constructor({ login, cause, formerWait, binDirectory, onFailure }: ReopenerOptions) {
    const conninfo = withKeywords(login, { password: null, application_name: closureName(cause) });
    const commands = [resumeLookups, ...restoreCommands(formerWait)].flatMap((command) => ['-c', command]);
    const { PGOPTIONS: _refusedByPgBouncer, PATH = '', ...inherited } = process.env;
    // In a group of its own, it does not get a signal that is meant for the worker's group.
    this.#child = spawn('psql', ['-X', '-w', '-d', conninfo, '-f', '-', ...commands], {
      env: {
        ...inherited,
        PATH: binDirectory === null ? PATH : binDirectory + delimiter + PATH,
        PGPASSWORD: keywordOf(login, 'password'),
        PGCONNECT_TIMEOUT: '10',
      },
      stdio: ['pipe', 'ignore', 'pipe'],
      detached: true,
      cwd: '/',
    });
    let errors = '';
    const fail = (why: string): void => {
      if (this.#isRunning) onFailure(oneLine(why).trim());
      this.#isRunning = false;
    };
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      errors += text;
    });
    this.#child.on('error', (error) => fail(messageOf(error)));
    this.#child.on('close', () => fail(errors || 'psql has ended'));
    this.#child.unref();
    for (const pipe of [this.#child.stdin, this.#child.stderr])
      (pipe as Socket | null)?.on('error', () => undefined).unref();
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Lets it open the pool. */
  release(): void {
    this.#isRunning = false;
    this.#child.stdin?.end();
  }

  /** Ends it before it has sent anything. */
  cancel(): void {
    this.#isRunning = false;
    this.#child.kill('SIGKILL');
  }
}
