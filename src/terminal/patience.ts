/** Waits for an operation that may take hours, as long as it makes progress. */
import { setTimeout as delay } from 'node:timers/promises';

export interface Patience {
  /** Returns a value that changes whenever the operation makes progress. */
  readonly progress: () => string;
  /** The longest wait without progress. */
  readonly timeoutMs: number;
}

/** Calls `poll` every `pollMs` until it finds something. Returns null after `timeoutMs` without progress. */
export async function whileItGetsOn<T>(
  { progress, timeoutMs }: Patience,
  pollMs: number,
  poll: () => Promise<T | null>,
): Promise<T | null> {
  let until = performance.now() + timeoutMs;
  for (let seen = progress(); ; ) {
    const found = await poll();
    if (found !== null) return found;
    const now = progress();
    if (now !== seen) until = performance.now() + timeoutMs;
    seen = now;
    if (performance.now() > until) return null;
    await delay(pollMs);
  }
}
