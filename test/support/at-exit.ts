/**
 * Cleanup at exit. Servers and namespaces outlive their creator, and a signal would skip the 'exit' handlers.
 */

let listens = false;

/** Runs `cleanUp` when this process exits or gets SIGINT, SIGTERM or SIGHUP. It must be synchronous. */
export function atExit(cleanUp: () => void): void {
  process.once('exit', cleanUp);
  if (listens) return;
  listens = true;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(1));
}
