/**
 * Notices the death of a master's postmaster. Its backends then exit in any order, and among a thousand of them
 * the worker's own session can stay open for seconds.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { readPidFile } from './pid-file.js';
import { runningPostmaster } from './postmaster.js';
import { readProcFile } from './process-stat.js';
import { hasExited } from './processes.js';
import { untilTickMs } from './tick.js';

const watchEveryMs = 125;
const searchEveryMs = 1000;
/** So few processes exit at once, and the end of the worker's session shows the crash. */
const fewChildren = 50;
const ticksBetweenCounts = 80;

/** False if the kernel does not list them. */
function hasFewChildren(pid: number): boolean {
  const pids = readProcFile(pid, `task/${pid}/children`);
  return pids !== '' && pids.split(' ', fewChildren).length < fewChildren;
}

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
      // The list of a thousand children is too long to read at every tick.
      for (let ticks = 0; isMaster() && !hasExited(running.pid); ) {
        const isFew = ticks === 0 && hasFewChildren(running.pid);
        ticks = isFew ? 0 : (ticks + 1) % ticksBetweenCounts;
        await tick(isFew ? searchEveryMs : watchEveryMs);
      }
      if (this.hasCrashed()) onCrash();
    }
  }
}
