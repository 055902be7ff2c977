/** Whether stale data keep a node from being promoted (I36). Pure. */
import { mayPromoteStale } from '../../../core/history/stale-data.js';
import { answered, answerOf, type ClusterPoll, masterOf, type NodePoll } from '../../polls/cluster-poll.js';
import type { Advice } from '../finding.js';

/** Null if nothing of this kind blocks `name`. `present` are the voters that would take part. */
export function staleBlockOf(
  cluster: ClusterPoll,
  present: readonly NodePoll[],
  name: string,
): Advice | null {
  const { registry } = cluster;
  if (answerOf(cluster, name)?.observation.isStale !== true) return null;
  const hasCurrentNode = present.some(
    (node) =>
      node.voter.kind === 'node' &&
      (node.voter.name === registry.master || answered(node)?.observation.isStale !== true),
  );
  if (mayPromoteStale(registry, { voters: present.length, hasCurrentNode })) return null;
  const absent = cluster.nodes.filter((node) => node.voter.kind === 'node' && !present.includes(node));
  const consent = registry.syncWished > 0 ? ' --accept-data-loss' : '';
  return {
    text: `${name} began a rewind or copy, and has not caught up since, so it may lack acknowledged commits`,
    fix:
      masterOf(cluster) === null
        ? `bring back ${absent.map(({ voter }) => voter.name).join(' or ')}, or give up those commits: pgkeeper failover ${name}${consent}`
        : `let ${name} catch up`,
  };
}
