/** `pgkeeper rejoin --copy` on data that cannot start, and so cannot show that the source has all their commits. */

import { withSession } from '../../../cluster/connection/session.js';
import { masterOf, pollCluster } from '../../../cluster/polls/cluster-poll.js';
import { votesOfMaster } from '../../../cluster/polls/quorum.js';
import { canReplace, type DamagedData } from '../../../process/copy/replacement.js';
import type { Settings } from '../../../settings/settings.js';
import { CommandFailure, exitCodes, refused } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { messageOf } from '../../../text/error-text.js';
import { shellWord } from '../../../text/shell-word.js';

export const copyHint =
  'If the data are damaged, add --copy. It moves aside data that cannot start, and deletes data that can.';

/** `error` is that of the start. Returns what becomes of the data, or throws if they must stay. */
export async function planDamagedCopy(
  error: unknown,
  { nodeName, dataDirectory }: Settings,
  source: string,
  { copy, removeOld }: { readonly copy?: boolean; readonly removeOld?: boolean },
): Promise<DamagedData> {
  if (copy !== true)
    throw new CommandFailure(
      error instanceof CommandFailure ? error.exitCode : exitCodes.failed,
      messageOf(error),
      [copyHint],
    );
  printStderr(`the local data cannot start: ${messageOf(error)}`);
  await refuseUnconfirmedSource(source, nodeName);
  if (removeOld === true) return 'remove';
  refuseUnlessMovable(dataDirectory ?? '');
  return 'keep';
}

/** Refuses unless the source holds the votes that a master needs. */
async function refuseUnconfirmedSource(source: string, nodeName: string): Promise<void> {
  const cluster = await withSession(source, (session) => pollCluster(session));
  const problem = 'the local data cannot start, and no majority confirms the source as master';
  const hint = 'They may have commits that the source lacks. Start the other nodes, and see pgkeeper status.';
  if (cluster === null || masterOf(cluster) === null) throw refused(problem, [hint]);
  const { master } = cluster.registry;
  const { held, needed, voters } = votesOfMaster(cluster);
  if (cluster.asked !== master || master === nodeName)
    throw refused(`${problem}: the master is ${master}`, [hint]);
  if (held < needed) throw refused(`${problem}: it holds ${held} of ${voters} votes`, [hint]);
}

export const discardHint = (dataDirectory: string): string =>
  `Save what you need of the old data. Then, to delete them: pgkeeper rejoin -D ${shellWord(dataDirectory)} --copy --remove-old`;

function refuseUnlessMovable(dataDirectory: string): void {
  if (!canReplace(dataDirectory))
    throw refused(`the data in ${dataDirectory} cannot start, and cannot be moved aside`, [
      'That directory is a mount point or a link, has tablespaces or its WAL elsewhere, or its parent is not writable.',
      discardHint(dataDirectory),
    ]);
}
