/** Names what a switchover would lose, and first gives unfinished copies of slots time. */

import { setTimeout as delay } from 'node:timers/promises';
import { warningText } from '../../../cluster/diagnosis/finding.js';
import { switchoverLosses } from '../../../cluster/diagnosis/moves/switchover.js';
import { readMoveFacts } from '../../../cluster/polls/move-facts.js';
import { printStderr } from '../../../terminal/output.js';

const pollMs = 1000;

/** `conninfo` leads to the master. The wait takes at most half of `timeoutMs`. Returns the printed warnings. */
export async function warnOfLosses(
  conninfo: string,
  target: string | null,
  timeoutMs: number,
): Promise<readonly string[]> {
  const started = performance.now();
  let losses = switchoverLosses(await readMoveFacts(conninfo), target);
  const isWorthWaiting = (): boolean =>
    losses.some(({ waitMs = 0 }) => performance.now() + pollMs < started + Math.min(waitMs, timeoutMs / 2));
  if (isWorthWaiting()) printStderr('waiting until the target has a copy of the replication slots');
  while (isWorthWaiting()) {
    await delay(pollMs);
    losses = switchoverLosses(await readMoveFacts(conninfo), target);
  }
  const warnings = losses.map(warningText);
  for (const text of warnings) printStderr(`warning: ${text}`);
  return warnings;
}
