/**
 * A psql that undoes a temporary change of a pool when this process ends, even by SIGKILL. PgBouncer itself never undoes a
 * PAUSE or a SET. The psql is logged in to the console, and sends its commands when the pipe from this process closes.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { delimiter } from 'node:path';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { messageOf } from '../../text/error-text.js';
import { oneLine } from '../../text/one-line.js';
import { askConsole } from './pool-closure.js';
import { withConsole } from './pool-console.js';

export interface ConsoleUndoOptions {
  /** The console's conninfo with its password. */
  readonly login: string;
  /** The application_name of the psql. */
  readonly name: string;
  readonly commands: readonly string[];
  /** The folder of PostgreSQL's programs. Without it, PATH must have psql. */
  readonly binDirectory: string | null;
  readonly onFailure: (why: string) => void;
}

export class ConsoleUndo {
  readonly #child: ChildProcess;
  readonly #options: ConsoleUndoOptions;
  #isRunning = true;

  constructor(options: ConsoleUndoOptions) {
    const { login, name, binDirectory, onFailure } = options;
    this.#options = options;
    const conninfo = withKeywords(login, { password: null, require_auth: null, application_name: name });
    const commands = options.commands.flatMap((command) => ['-c', command]);
    const { PGOPTIONS: _refusedByPgBouncer, PATH = '', ...inherited } = process.env;
    // In a group of its own, it does not get a signal that is meant for the worker's group.
    this.#child = spawn('psql', ['-X', '-w', '-d', conninfo, '-f', '-', ...commands], {
      env: {
        ...inherited,
        // The server's user chooses that folder, so root runs nothing from it.
        PATH: binDirectory === null || process.getuid?.() === 0 ? PATH : binDirectory + delimiter + PATH,
        PGPASSWORD: keywordOf(login, 'password'),
        // An older libpq refuses the keyword, but ignores the variable.
        PGREQUIREAUTH: keywordOf(login, 'require_auth'),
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

  /** Sends the commands from this process, and waits for them. If that fails, the psql tries. */
  async run(): Promise<void> {
    const { login, name, commands } = this.#options;
    await withConsole(login, name, async (client) => {
      for (const command of commands) await askConsole(client, command);
    }).then(
      () => this.cancel(),
      () => this.release(),
    );
  }

  /** Lets the psql send the commands. */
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
