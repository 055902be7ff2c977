/** Standbys with WAL that the master lacks. They may have the only copies of acknowledged commits. Pure. */

import { otherWalCauses } from '../../../core/detection/wal-comparison.js';
import { formatLsn } from '../../../core/formats/lsn.js';
import { howTo } from '../../../text/platform-advice.js';
import { answerOf, type ClusterPoll, workerStateOf } from '../../polls/cluster-poll.js';
import type { OtherWal } from '../../polls/other-wal.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const walDiffers = condition('wal-differs', 'problem', 'streaming', 'maybe-following', [
  'status',
  'check',
  'explain',
]);

export function otherWalFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master } = cluster.registry;
  return [...(cluster.otherWal ?? [])].flatMap(([name, kind]) => {
    const standby = answerOf(cluster, name)?.observation;
    if (standby === undefined) return [];
    const cause = otherWalCauses[kind === 'ahead' ? 'differs' : kind];
    const text = `has replayed WAL up to ${formatLsn(standby.replayed)} that ${master} lacks, so it cannot follow it: ${cause}. ${placeOfCommits(cluster, name, kind)}`;
    return [nodeFinding(walDiffers, name, text, rescueAdvice(cluster, name, kind))];
  });
}

function placeOfCommits({ registry }: ClusterPoll, name: string, kind: OtherWal): string {
  const commits = `commits that ${registry.master} lacks`;
  if (kind === 'restored') return `${name} has ${commits}`;
  return kind === 'overwritten'
    ? `On ${name}, ${commits} are only in the running server`
    : `${name} may have acknowledged ${commits}`;
}

function rescueAdvice(cluster: ClusterPoll, name: string, kind: OtherWal): string {
  const master = cluster.registry.master ?? '';
  const rescue = `first rescue what you need from ${name} with pg_dump, and only then copy the master there with pgkeeper clone`;
  if (kind === 'overwritten')
    return `do not restart or promote ${name}, and keep ${master} running, because a failover could do that; ${rescue}`;
  const keep = `do not let ${name} stream from ${master}`;
  return workerStateOf(cluster, master) === null
    ? `${keep}; start the worker of ${master} (${howTo('start-worker')}), which hands over to a standby if it can. If ${master} stays master, ${rescue}`
    : `${keep}; ${rescue}`;
}
