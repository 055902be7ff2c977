/** Polls for a condition, with a timeout. */
import { setTimeout as delay } from 'node:timers/promises';

/** Waits until `probe` returns a value. The timeout error includes `what` and the last error of `probe`. */
export async function until<T>(
  what: string,
  probe: () => T | null | undefined | false | Promise<T | null | undefined | false>,
  boundMs = 30_000,
  everyMs = 50,
): Promise<T> {
  const end = performance.now() + boundMs;
  let last = '';
  for (;;) {
    try {
      const value = await probe();
      if (value !== null && value !== undefined && value !== false) return value;
    } catch (error) {
      last = error instanceof Error ? `: ${error.message}` : '';
    }
    if (performance.now() > end)
      throw new Error(`timed out after ${boundMs} ms waiting until ${what}${last}`);
    await delay(everyMs);
  }
}
