/** Answers the probes of a node that takes no part in the cluster, so that no supervisor kills it for that. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Listener, type ListenerOptions, listen } from './listener.js';
import { type Route, textAnswer } from './route.js';

const retryMs = 500;

/** During `work`, /liveness and /stepped-down say yes, and every other path says no with `why`. */
export async function withLivenessOnly<T>(
  options: ListenerOptions | null,
  why: string,
  work: () => Promise<T>,
): Promise<T> {
  if (options === null) return work();
  const routeOf = (path: string): Route => ({
    isOpen: true,
    answer: () =>
      path === '/liveness' || path === '/stepped-down'
        ? textAnswer(200, 'yes')
        : textAnswer(503, `no: ${why}`),
  });
  const done = new AbortController();
  const bind = async (): Promise<Listener | null> => {
    while (!done.signal.aborted) {
      const listener = await listen(options, { get: routeOf }, () => undefined).catch(() => null);
      if (listener !== null) return listener;
      await delay(retryMs, null, { signal: done.signal }).catch(() => null);
    }
    return null;
  };
  const bound = bind();
  try {
    return await work();
  } finally {
    done.abort();
    (await bound)?.close();
  }
}
