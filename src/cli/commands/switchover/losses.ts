/** Names what a switchover would lose, and first gives unfinished copies of logical slots time. */

import { setTimeout as delay } from 'node:timers/promises';
import { readMoveFacts } from '../../cluster/move-facts.js';
import { warningText } from '../../diagnosis/finding.js';
import { switchoverLosses } from '../../diagnosis/moves/switchover.js';
import { say } from '../../terminal/output.js';

const pollMs = 1000;
const longestWaitMs = 60_000;

/** `conninfo` leads to the master. The wait takes at most half of `timeoutMs`. Returns the printed warnings. */
export async function warnOfLosses(
  conninfo: string,
  target: string | null,
  timeoutMs: number,
): Promise<readonly string[]> {
  const until = performance.now() + Math.min(longestWaitMs, timeoutMs / 2);
  let losses = switchoverLosses(await readMoveFacts(conninfo), target);
  const isPassing = (): boolean => losses.some(({ outlook }) => outlook === 'passing');
  if (isPassing()) say('waiting until the target has a copy of the logical slots');
  while (isPassing() && performance.now() + pollMs < until) {
    await delay(pollMs);
    losses = switchoverLosses(await readMoveFacts(conninfo), target);
  }
  const warnings = losses.map(warningText);
  for (const text of warnings) say(`warning: ${text}`);
  return warnings;
}
