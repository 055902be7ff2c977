/** Polls for a condition, with a timeout. */
import { setTimeout as delay } from 'node:timers/promises';

/**
 * A probe that starts a program or a backend would otherwise take the CPU from what it is waiting for. Its
 * share of the time falls as the wait goes on.
 */
function pauseAfter(probeMs: number, waitedMs: number): number {
  const factor = Math.min(12, 3 + waitedMs / 300);
  return Math.min(500, Math.max(50, factor * probeMs));
}

/**
 * Waits until `probe` returns a value. The timeout error includes `what` and the last error of `probe`. Without
 * `everyMs`, a slow probe is repeated less often.
 */
export async function until<T>(
  what: string,
  probe: () => T | null | undefined | false | Promise<T | null | undefined | false>,
  timeoutMs = 30_000,
  everyMs?: number,
): Promise<T> {
  const start = performance.now();
  let last = '';
  for (;;) {
    const began = performance.now();
    try {
      const value = await probe();
      if (value !== null && value !== undefined && value !== false) return value;
    } catch (error) {
      last = error instanceof Error ? `: ${error.message}` : '';
    }
    const now = performance.now();
    if (now - start > timeoutMs)
      throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}${last}`);
    await delay(everyMs ?? pauseAfter(now - began, now - start));
  }
}
