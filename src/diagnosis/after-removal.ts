/** Warns of what the removal of a voter has left. */

import type { Session } from '../cluster/connection/session.js';
import { warningText } from '../cluster/diagnosis/finding.js';
import { twoNodes, twoStrictNodes } from '../cluster/diagnosis/subjects/quorum.js';
import { commitsWait } from '../cluster/diagnosis/subjects/sync.js';
import { pollCluster } from '../cluster/polls/cluster-poll.js';
import { warnOfMissingPermit } from '../cluster/requests/membership.js';
import { printStderr } from '../terminal/output.js';
import { diagnose } from './diagnose.js';

/** The voter is already removed at this point, so a failed poll does not fail the command. */
export async function warnAfterRemoval(session: Session): Promise<void> {
  const cluster = await pollCluster(session).catch(() => null);
  if (cluster === null) return;
  const codes = [twoNodes, twoStrictNodes, commitsWait].map(({ code }) => code);
  for (const found of diagnose({ cluster }).findings)
    if (codes.includes(found.code)) printStderr(`warning: ${warningText(found)}`);
  await warnOfMissingPermit(session, cluster);
}
