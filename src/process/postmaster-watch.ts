/**
 * Notices the death of a master's postmaster. Its backends then exit in any order, and among a thousand of them
 * the worker's own session can stay open for seconds.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { readPidFile } from './pid-file.js';
import { runningPostmaster } from './postmaster.js';
import { hasExited } from './processes.js';
import { untilTickMs } from './tick.js';

const watchEveryMs = 125;
const searchEveryMs = 1000;

export class PostmasterWatch {
  readonly #dataDirectory: string;
  /** The postmaster that was last seen alive. */
  #pid: number | null = null;

  constructor(dataDirectory: string) {
    this.#dataDirectory = dataDirectory;
  }

  /** True if that postmaster is gone, and postmaster.pid still names it. A shutdown in any mode removes the file. */
  hasCrashed(): boolean {
    return this.#pid !== null && hasExited(this.#pid) && readPidFile(this.#dataDirectory).pid === this.#pid;
  }

  /** Calls `onCrash` once for each crash. It never returns, and does not keep the process alive. */
  async run(isMaster: () => boolean, onCrash: () => void): Promise<never> {
    const tick = (ms: number): Promise<void> => delay(untilTickMs(ms), undefined, { ref: false });
    for (;;) {
      await tick(searchEveryMs);
      const running = isMaster() ? await runningPostmaster(this.#dataDirectory).catch(() => null) : null;
      if (running === null) continue;
      this.#pid = running.pid;
      while (isMaster() && !hasExited(running.pid)) await tick(watchEveryMs);
      if (this.hasCrashed()) onCrash();
    }
  }
}
