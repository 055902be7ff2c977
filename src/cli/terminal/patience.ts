/** Waiting for what may take hours, as long as it gets on. */
import { setTimeout as delay } from 'node:timers/promises';

export interface Patience {
  /** Changes as long as it gets on. */
  readonly progress: () => string;
  /** Longest wait without any. */
  readonly timeoutMs: number;
}

/** What `look` finds, asked every `pollMs`; null = nothing, and no progress either. */
export async function whileItGetsOn<T>(
  { progress, timeoutMs }: Patience,
  pollMs: number,
  look: () => Promise<T | null>,
): Promise<T | null> {
  let until = performance.now() + timeoutMs;
  for (let seen = progress(); ; ) {
    const found = await look();
    if (found !== null) return found;
    const now = progress();
    if (now !== seen) until = performance.now() + timeoutMs;
    seen = now;
    if (performance.now() > until) return null;
    await delay(pollMs);
  }
}
