/** Lets many requests share one costly read. */

/** Runs `read` only when asked, never twice at a time, and keeps its result or failure for `keepMs`. */
export function sharedRead<T>(
  read: () => Promise<T>,
  keepMs: number,
  now: () => number = () => performance.now(),
): () => Promise<T> {
  let latest: Promise<T> | null = null;
  let keptUntil = 0;
  return () => {
    if (latest === null || now() >= keptUntil) {
      latest = read().finally(() => {
        keptUntil = now() + keepMs;
      });
      keptUntil = Number.POSITIVE_INFINITY;
    }
    return latest;
  };
}
