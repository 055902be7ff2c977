/** A cluster that has run out of transaction ids. Pure. */
import { oneLine } from '../../../text/one-line.js';
import { answeringNodes, type ClusterPoll } from '../../polls/cluster-poll.js';
import type { ExhaustedIds } from '../../polls/transaction-ids.js';
import { condition, type Finding, findingOf } from '../finding.js';

const exhausted = condition('no-transaction-ids', 'problem', 'transaction-ids', 'failover', [
  'status',
  'check',
  'explain',
]);

export function transactionIdFindings(cluster: ClusterPoll): readonly Finding[] {
  const text =
    'PostgreSQL has run out of transaction ids, so it takes no writes, and no node can become master';
  // An earlier winner is writable too, until its guard kills it.
  const [newest] = answeringNodes(cluster)
    .filter(({ poll }) => poll.exhaustedIds)
    .sort((a, b) => b.poll.observation.timeline - a.poll.observation.timeline);
  const ids = newest?.poll.exhaustedIds;
  return ids ? [findingOf(exhausted, null, text, stepsOn(newest.voter.name, ids))] : [];
}

/** The two settings pass the commit gate and the commit hold. */
function stepsOn(node: string, { database, prepared }: ExhaustedIds): string {
  const finish =
    prepared === null
      ? ''
      : `In the database ${oneLine(prepared.database)}, run \`ROLLBACK PREPARED ${oneLine(prepared.gid)}\`, or commit that transaction. `;
  return (
    `connect to ${node} as a superuser, and begin each session with \`SET application_name = pgkeeper; SET synchronous_commit = local\`. ` +
    `${finish}End old transactions, and drop replication slots with an old xmin. ` +
    `In the database ${oneLine(database)}, run \`VACUUM\`. Then repeat pgkeeper status`
  );
}
