/** Polls for a condition, with a timeout. */
import { setTimeout as delay } from 'node:timers/promises';

export interface PollOptions {
  readonly everyMs: number;
  readonly timeoutMs: number;
  /** For work that may take hours. The timeout starts again whenever this value changes. */
  readonly progress?: () => string;
}

/** Returns the first result that is neither null nor false, or null after the timeout. Polls at least once. */
export async function pollUntil<T>(
  { everyMs, timeoutMs, progress }: PollOptions,
  poll: () => T | null | false | Promise<T | null | false>,
): Promise<T | null> {
  let deadline = performance.now() + timeoutMs;
  for (let before = progress?.(); ; await delay(everyMs)) {
    const result = await poll();
    if (result !== null && result !== false) return result;
    const after = progress?.();
    if (after !== before) deadline = performance.now() + timeoutMs;
    before = after;
    if (performance.now() > deadline) return null;
  }
}

/** Returns the first value that `isDone` accepts, or the last one after the timeout. */
export async function readUntil<T>(
  options: PollOptions,
  read: () => Promise<T>,
  isDone: (value: T) => boolean,
): Promise<T> {
  let last!: T;
  await pollUntil(options, async () => {
    last = await read();
    return isDone(last);
  });
  return last;
}
