/** Names what a switchover would lose, and refuses to lose rows or slots without --accept-data-loss. */

import { warningText } from '../../../cluster/diagnosis/finding.js';
import { awaitLosses } from '../../../cluster/requests/awaited-losses.js';
import { refused } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';

export const lossRefusal = 'rows of unlogged tables or replication slots would be lost';
export const lossConsent = 'To switch over anyway, add --accept-data-loss';

/** `conninfo` leads to the master. The wait takes at most half of `timeoutMs`. Returns the printed warnings. */
export async function checkLosses(
  conninfo: string,
  target: string | null,
  timeoutMs: number,
  acceptsLoss: boolean,
): Promise<readonly string[]> {
  let isAnnounced = false;
  const losses = await awaitLosses(conninfo, target, (waitedMs) => {
    if (waitedMs >= timeoutMs / 2) return false;
    if (!isAnnounced) printStderr('waiting until the target has a copy of the replication slots');
    isAnnounced = true;
    return true;
  });
  const warnings = losses.map(warningText);
  for (const text of warnings) printStderr(`warning: ${text}`);
  if (!acceptsLoss && losses.some(({ needsConsent }) => needsConsent))
    throw refused(`switchover refused: ${lossRefusal}; nothing was changed`, [`${lossConsent}.`]);
  return warnings;
}
