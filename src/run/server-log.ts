/** Copies the server's log to standard output. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fallbackLogFiles, followedLogVariable } from '../process/log-file.js';
import { hasServerProcess } from '../process/processes.js';
import { FollowedLog } from './followed-log.js';
import { RoutineMessages } from './routine-messages.js';

const pollMs = 250;

export class ServerLogCopy {
  #isEnding = false;
  readonly #copying: Promise<void>;

  constructor(dataDirectory: string) {
    process.env[followedLogVariable] = 'on';
    this.#copying = this.#follow(dataDirectory);
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await this.#copying;
  }

  async #follow(dataDirectory: string): Promise<void> {
    const routine = new RoutineMessages(!existsSync(join(dataDirectory, 'PG_VERSION')));
    const print = (lines: string, following: string): Promise<unknown> =>
      new Promise((resolve) => process.stdout.write(routine.relabel(lines, following), 'latin1', resolve));
    // A server that another command has started writes to the first file.
    const logs = fallbackLogFiles(dataDirectory).map((path) => new FollowedLog(path, print));
    for (const log of logs) await log.resume();
    while (!this.#isEnding) {
      await delay(pollMs);
      for (const log of logs) await log.copy();
    }
    const hasWriter = existsSync(dataDirectory) && hasServerProcess(dataDirectory);
    for (const log of logs) await log.end(hasWriter);
  }
}
