/** Deadlines for answers that arrive on a socket. */

/**
 * Calls `late` after `ms`, unless the returned function is called first. After a delay of this process,
 * Node.js runs the timers before it reads the sockets. So the call waits until the sockets have been read:
 * an answer that has already arrived is not late.
 */
export function onTimeout(ms: number, late: () => void): () => void {
  let check: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => {
    check = setImmediate(late);
  }, ms);
  return () => {
    clearTimeout(timer);
    clearImmediate(check);
  };
}
