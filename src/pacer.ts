/** Lets a long computation give way to the event loop, in which a worker renews its lease. */
import { setImmediate as nextTurn } from 'node:timers/promises';

const sliceMs = 5;

/** Await the result before each small step. */
export function pacer(): () => Promise<void> | undefined {
  let since = performance.now();
  const resume = (): void => {
    since = performance.now();
  };
  return () => (performance.now() - since < sliceMs ? undefined : nextTurn().then(resume));
}
