/** Standbys and replicas that are far behind the master. Pure. */

import { formatBytes } from '../../../text/bytes.js';
import type { ClusterPoll, NodePoll } from '../../polls/cluster-poll.js';
import { answered, answerOf } from '../../polls/cluster-poll.js';
import { senderOf } from '../../polls/senders.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Finding } from '../finding.js';
import { condition, nodeFinding } from '../finding.js';
import { replicaStatuses } from '../replica-status.js';

/** `status` has a column for the lag. The dashboard must not say that all is well beside it. */
export const farBehind = condition('far-behind', 'warning', 'lag', 'none', []);

/** Eight WAL segments of the default size. */
const farBehindBytes = 128 * 1024 * 1024;

export function lagFindings(cluster: ClusterPoll): readonly Finding[] {
  const master = answerOf(cluster, cluster.registry.master);
  const nodes = cluster.nodes.filter(({ voter }) => voter.kind === 'node');
  const lags = [
    ...nodes.map((node) => ({ name: node.voter.name, bytes: lagOf(node, master) })),
    // The replay of a delayed replica is meant to be behind.
    ...replicaStatuses(cluster).map((one) => ({
      name: one.name,
      bytes: one.delay_ms ? one.receive_lag_bytes : one.lag_bytes,
    })),
  ];
  const fix = 'if the lag keeps growing, check its network and disk, and look for long queries on it';
  return lags
    .filter(({ bytes }) => bytes !== null && bytes >= farBehindBytes)
    .map(({ name, bytes }) =>
      nodeFinding(farBehind, name, `is ${formatBytes(bytes)} behind the master`, fix),
    );
}

/** The bytes between the master's flushed LSN and the node's replayed LSN, read at almost the same time. */
export function lagOf(node: NodePoll, master: Answered | null): number | null {
  const own = answered(node)?.observation;
  if (own !== undefined && !own.inRecovery) return 0;
  if (master === null) return own === undefined ? null : Number(own.received - own.replayed);
  const streamed = senderOf(master.observation, node)?.replayLsn;
  const known = [own?.replayed, streamed].filter((lsn) => lsn !== undefined && lsn !== null);
  if (known.length === 0) return null;
  const furthest = known.sort((a, b) => (a < b ? 1 : -1))[0] ?? 0n;
  const behind = master.observation.received - furthest;
  return behind > 0n ? Number(behind) : 0;
}
