/** Runs a worker's watch for a take-over without a worker. */

import { setTimeout as delay } from 'node:timers/promises';
import { TakeOverWatch, type TakeOverWatchOptions } from '../../src/daemon/jobs/take-over-watch.js';

/** Resolves when every replica has answered. An error of `onTakeOver` is passed on. */
export async function watchForTakeOver(options: TakeOverWatchOptions): Promise<void> {
  const watch = new TakeOverWatch(options);
  while ((await watch.run()) !== 'asleep') await delay(500);
}
