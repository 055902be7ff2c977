/** Warns of what the removal of a voter has left. */
import { printStderr } from '../../terminal/output.js';
import type { Session } from '../connection/session.js';
import { pollCluster } from '../polls/cluster-poll.js';
import { warnOfMissingPermit } from '../requests/membership.js';
import { diagnose } from './diagnose.js';
import { warningText } from './finding.js';
import { twoNodes, twoStrictNodes } from './subjects/quorum.js';
import { commitsWait } from './subjects/sync.js';

/** The voter is already removed at this point, so a failed poll does not fail the command. */
export async function warnAfterRemoval(session: Session): Promise<void> {
  const cluster = await pollCluster(session).catch(() => null);
  if (cluster === null) return;
  const codes = [twoNodes, twoStrictNodes, commitsWait].map(({ code }) => code);
  for (const found of diagnose({ cluster }).findings)
    if (codes.includes(found.code)) printStderr(`warning: ${warningText(found)}`);
  await warnOfMissingPermit(session, cluster);
}
