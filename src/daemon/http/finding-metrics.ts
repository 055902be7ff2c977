/** `GET /metrics/cluster`: the findings of a poll. Unlike `/metrics`, it connects to every node. */

import { diagnose } from '../../cluster/diagnosis/diagnose.js';
import type { Finding } from '../../cluster/diagnosis/finding.js';
import { troublesWithVerdict } from '../../cluster/diagnosis/published.js';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { Scrape } from '../../http/metrics/scrape.js';
import type { Answer, NodeSource, Route } from '../../http/route.js';
import type { ClusterSnapshot } from './cluster-snapshot.js';

export function findingMetricsRoute(source: NodeSource, snapshot: ClusterSnapshot): Route {
  const troubles = snapshot.shaped((latest) => ({
    found: latest.kind === 'none' ? null : measuredFindings(latest.cluster),
  }));
  const answer = async (): Promise<Answer> => {
    const { found } = await troubles();
    const scrape = new Scrape('pgkeeper', {
      cluster_name: source.clusterName(),
      node_name: source.view().name,
    });
    addFindingMetrics(scrape, found);
    return scrape.answer();
  };
  return { isOpen: false, answer };
}

export function measuredFindings(cluster: ClusterPoll): readonly Finding[] {
  return troublesWithVerdict(diagnose({ cluster }));
}

/** `found` is null if no server could be polled. */
export function addFindingMetrics(scrape: Scrape, found: readonly Finding[] | null): void {
  scrape.gauge('cluster_poll_ok', 'Whether the cluster could be polled from this node.', found !== null);
  scrape.gauge(
    'cluster_finding',
    'A problem or warning that the dashboard shows. `subject` is the node concerned, or empty for the cluster.',
    (found ?? []).map(({ level, topic, node }) => [{ level, topic, subject: node ?? '' }, 1] as const),
  );
}
