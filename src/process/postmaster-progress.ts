/** Sees in /proc whether a postmaster works. That costs the server nothing, and needs none of its CPU time. */

import { runningPostmaster } from './postmaster.js';
import { type ProcessStat, readAgain, readProcFile, readStat } from './process-stat.js';

/** Compares two readings of a postmaster. Null = it sleeps, and the system hides what it waits for. */
export function hasProgressed(before: ProcessStat, now: ProcessStat): boolean | null {
  if (/[RSD]/.test(now.state) && now.faults !== before.faults) return true;
  // One that can run and has used no CPU time waits for the CPU.
  if (now.state !== 'S') return now.state === 'R' && now.cpuTicks - before.cpuTicks <= 1;
  const channel = readProcFile(now.pid, 'wchan');
  return channel === '' || channel === '0' ? null : /poll|select/.test(channel);
}

export class PostmasterProgress {
  readonly #dataDirectory: () => string;
  #last: ProcessStat | null = null;
  #isSearching = false;

  constructor(dataDirectory: () => string) {
    this.#dataDirectory = dataDirectory;
  }

  /**
   * True if the postmaster waits for connections, waits for the CPU, or has started or ended a session since the
   * last call. False proves nothing, because a system may hide these facts.
   */
  isEvident(): boolean {
    const before = this.#last;
    const now = before === null ? null : readAgain(before);
    if (before === null || now === null) {
      void this.#search();
      return false;
    }
    this.#last = now;
    return hasProgressed(before, now) === true;
  }

  /** One search at a time, so that a hung disk occupies one thread at most. */
  async #search(): Promise<void> {
    if (this.#isSearching) return;
    this.#isSearching = true;
    const running = await runningPostmaster(this.#dataDirectory()).catch(() => null);
    this.#last = running === null ? null : readStat(running.pid);
    this.#isSearching = false;
  }
}
