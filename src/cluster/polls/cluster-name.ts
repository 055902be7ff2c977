/** pg_keeper.cluster_name, as the servers show it. A worker's flags and environment are not seen. Pure. */
import type { ClusterPoll } from './cluster-poll.js';

/** The value on each node that answers, by node name. Null where it is not set. */
export function clusterNamesOf({ nodes }: ClusterPoll): ReadonlyMap<string, string | null> {
  return new Map(
    nodes.flatMap(({ voter, poll }) =>
      voter.kind === 'node' && poll.kind === 'answered'
        ? [[voter.name, poll.keeperSettings['cluster_name'] ?? null] as const]
        : [],
    ),
  );
}

/** The master's value, or else that of the first node that has one. */
export function clusterNameOf(cluster: ClusterPoll): string | null {
  const names = clusterNamesOf(cluster);
  return (
    names.get(cluster.registry.master ?? '') ?? [...names.values()].find((name) => name !== null) ?? null
  );
}
