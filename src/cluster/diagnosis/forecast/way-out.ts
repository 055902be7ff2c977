/** What an operator can do about an election that is blocked. Pure. */
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { missingCommitsText } from './missing-commits.js';
import { neverPromoted } from './never-promoted.js';

/**
 * `first` is the best candidate. `waitsForLost` is true if there is no master and votes or commits are
 * missing. Returns null if the operator only has to wait.
 */
export function wayOutOf(
  cluster: ClusterPoll,
  first: string | undefined,
  waitsForLost: boolean,
): string | null {
  if (first === undefined) return neverPromoted(cluster)?.mend ?? null;
  if (!waitsForLost) return null;
  const missing = missingCommitsText(cluster, first);
  return `bring back the missing servers, with pgkeeper set-address if they have new addresses; if they are permanently lost, pgkeeper failover ${first} --dry-run shows what a failover without them would lose${missing === null ? '' : ` (${missing})`}`;
}
