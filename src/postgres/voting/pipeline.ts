/**
 * A voter's session is pipelined: statements that are started together travel together, and cost one round
 * trip. The server runs them in order, and goes on after one has failed. So send a statement early only if it
 * is harmless after a failure of those before it.
 */

/** Like Promise.all, but waits for all, and throws the failure of the earliest statement, which is the cause. */
export async function awaitPipeline<T extends readonly unknown[] | []>(
  started: T,
): Promise<{ -readonly [I in keyof T]: Awaited<T[I]> }> {
  for (const outcome of await Promise.allSettled(started))
    if (outcome.status === 'rejected') throw outcome.reason;
  return Promise.all(started);
}
