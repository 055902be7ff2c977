/**
 * Whether a node may lack acknowledged commits that an election cannot give it. A standby that only lags
 * streams the difference before it is promoted; one whose WAL has left the master's history cannot. Pure.
 */

import { formatLsn } from '../../../core/formats/lsn.js';
import {
  forksBefore,
  hasUnrecordedPromotion,
  isLostBranch,
  isManualPromotion,
} from '../../../core/history/ranking.js';
import { isServed } from '../../../core/replication/established.js';
import { answerOf, type ClusterPoll } from '../../polls/cluster-poll.js';

/** Returns null if nothing suggests that `name` lacks such commits. */
export function missingCommitsText({ registry, nodes }: ClusterPoll, name: string): string | null {
  const own = answerOf({ nodes }, name)?.observation;
  if (own === undefined) return null;
  const lacks = `${name} may lack acknowledged commits`;
  if (own.diverged === true) return `${lacks}: it was restored from an older state`;
  if (!hasUnrecordedPromotion(own) && isLostBranch(own, registry))
    return `${lacks}: its timeline is not in the history of epoch ${registry.epoch}`;
  // A standby that streams from a new master is on that timeline before it has replayed the epoch.
  const master = answerOf({ nodes }, registry.master)?.observation;
  const follows = master?.timeline === own.timeline && isServed(master, name);
  if (!isManualPromotion(own) || follows) return null;
  const promoted = `${lacks}: its timeline ${own.timeline} comes from a promotion outside an election`;
  if (own.forkedAt === undefined) return promoted;
  const ahead = nodes.flatMap(({ voter, poll }) =>
    voter.kind === 'node' && poll.kind === 'answered' && forksBefore(own, poll.observation)
      ? [voter.name]
      : [],
  );
  // If no reachable node has more WAL, the synchronous set decides, as for any standby.
  if (ahead.length === 0) return null;
  return `${promoted}, at ${formatLsn(own.forkedAt)}, and the WAL after that is on ${ahead.join(', ')}`;
}
