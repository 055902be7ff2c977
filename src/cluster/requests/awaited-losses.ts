/** Finds what a switchover would lose, and first gives unfinished copies of slots time. */

import { setTimeout as delay } from 'node:timers/promises';
import type { Loss } from '../diagnosis/moves/loss.js';
import { switchoverLosses } from '../diagnosis/moves/switchover.js';
import { readMoveFacts, type SearchOptions } from '../polls/move-facts.js';

const pollMs = 1000;

/** `conninfo` leads to the master. `mayWait` is asked before each pause, and gets the time waited by the end of it. */
export async function awaitLosses(
  conninfo: string,
  target: string | null,
  mayWait: (waitedMs: number) => boolean,
  options?: SearchOptions,
): Promise<readonly Loss[]> {
  for (const started = performance.now(); ; await delay(pollMs)) {
    const losses = switchoverLosses(await readMoveFacts(conninfo, undefined, options), target);
    const waitedMs = performance.now() + pollMs - started;
    if (!losses.some(({ waitMs = 0 }) => waitedMs < waitMs) || !mayWait(waitedMs)) return losses;
  }
}
