/** What an operator can do about an election that is blocked. Pure. */
import type { ClusterPoll } from './cluster-poll.js';
import { missingCommitsText } from './missing-commits.js';
import { neverPromoted } from './never-promoted.js';

/** `first`: who would stand. `waitsForLost`: there is no master, and votes or commits are missing. Null = nothing but to wait. */
export function wayOutOf(
  cluster: ClusterPoll,
  first: string | undefined,
  waitsForLost: boolean,
): string | null {
  if (first === undefined) return neverPromoted(cluster)?.mend ?? null;
  if (!waitsForLost) return null;
  const missing = missingCommitsText(cluster, first);
  return `bring back the servers that are missing; if they are gone for good, pgkeeper failover ${first} --dry-run says what it costs to go on without them${missing === null ? '' : ` (${missing})`}`;
}
