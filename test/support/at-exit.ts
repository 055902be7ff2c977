/** Servers and namespaces outlive the process that made them, and a signal ends that one without its handlers of 'exit'. */

let listens = false;

/** Runs `cleanUp`, which must not be asynchronous, when this process ends or is told to. */
export function atExit(cleanUp: () => void): void {
  process.once('exit', cleanUp);
  if (listens) return;
  listens = true;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(1));
}
