/** Notices that processes wait for a processor, from /proc/PID/schedstat. */
import { readProcFile } from './process-stat.js';

/** A container's limit throttles for moments all the time. */
const windowMs = 3000;
/** A process that mostly sleeps waits this share of its time only if each wake-up finds a long queue. */
const starvedShare = 0.25;

export class CpuWait {
  #last: { readonly at: number; readonly waitedMs: ReadonlyMap<number, number> } | null = null;
  #isStarved = false;

  /** True if one of them was starved in the last window. Cheap enough for every turn. */
  isStarved(pids: readonly number[], now: number): boolean {
    const last = this.#last;
    if (last !== null && now - last.at < windowMs) return this.#isStarved;
    const waitedMs = new Map(
      pids.map((pid) => [pid, Number(readProcFile(pid, 'schedstat').split(' ')[1]) / 1e6]),
    );
    this.#last = { at: now, waitedMs };
    this.#isStarved =
      last !== null &&
      [...waitedMs].some(
        ([pid, ms]) => ms - (last.waitedMs.get(pid) ?? ms) >= starvedShare * (now - last.at),
      );
    return this.#isStarved;
  }
}
