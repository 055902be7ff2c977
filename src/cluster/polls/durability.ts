/** What sync_mode and max_failover_lag mean for the cluster now. Pure. */

import type { Durability } from '../../postgres/reports/durability-notice.js';
import { formatBytes } from '../../text/bytes.js';
import { answered, type ClusterPoll, settingsOfNode } from './cluster-poll.js';
import type { Answered } from './server-poll.js';

function pollOf({ nodes }: ClusterPoll, name: string | null): Answered | null {
  return answered(nodes.find(({ voter }) => voter.name === name && voter.kind === 'node'));
}

/** What the node's worker reports, or else what its server has. Null for a node that does not answer. */
export function durabilityOf(cluster: ClusterPoll, name: string): Durability | null {
  const poll = pollOf(cluster, name);
  if (poll === null) return null;
  if (poll.durability) return poll.durability;
  const { syncMode = 'auto', maxFailoverLagBytes = null } = settingsOfNode(poll, name).settings ?? {};
  return { syncMode, maxFailoverLagBytes, blockingLag: null };
}

/** The master's mode is the one in force. Without a master, that of the first node that answers. */
export function syncModeOf(cluster: ClusterPoll): Durability['syncMode'] {
  const names = [cluster.registry.master ?? '', ...cluster.nodes.map(({ voter }) => voter.name)];
  return names.flatMap((name) => durabilityOf(cluster, name) ?? [])[0]?.syncMode ?? 'auto';
}

/**
 * Why max_failover_lag keeps this node from being promoted, or null. Only the node's worker knows how much WAL
 * a lost master had. While the master runs, the lag is that of the best standby, from which a candidate would
 * stream the rest.
 */
export function lagBlockOf(cluster: ClusterPoll, name: string): string | null {
  const { master, syncWished } = cluster.registry;
  const { maxFailoverLagBytes: limit = null, blockingLag = null } = durabilityOf(cluster, name) ?? {};
  const last = pollOf(cluster, master)?.observation;
  if (limit === null || name === master || syncWished > 0 || last?.inRecovery === true) return null;
  const lag = last === undefined ? blockingLag : { bytes: smallestLag(cluster, last.received) };
  const setting = `max_failover_lag (${formatBytes(limit)})`;
  if (lag === null) return null;
  if (lag.bytes === null)
    return `${name} may be further behind ${master} than ${setting}: its worker does not know how much WAL ${master} had`;
  return lag.bytes > limit
    ? `${name} is ${formatBytes(lag.bytes)} behind ${master}, more than ${setting}`
    : null;
}

function smallestLag(cluster: ClusterPoll, end: bigint): number {
  const lags = cluster.nodes.flatMap(({ voter }) => {
    const observation = pollOf(cluster, voter.name)?.observation;
    return observation?.inRecovery === true ? [Number(end - observation.received)] : [];
  });
  return Math.min(...lags);
}
