/** Nodes that a running HAProxy does not know. Pure. */

import { renewProxies } from '../../../text/proxy-advice.js';
import { answeringNodes, type ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const unknownToProxy = condition('unknown-to-proxy', 'warning', 'proxy', 'none');
const fix = `in containers, add the node to haproxy.cfg; otherwise, ${renewProxies}`;

export function proxyFindings(cluster: ClusterPoll): readonly Finding[] {
  const gaps = answeringNodes(cluster).flatMap(({ poll }) => poll.logins?.proxyGaps ?? []);
  return cluster.registry.nodes.flatMap(({ name }) => {
    const proxies = new Set(gaps.filter(({ nodes }) => nodes.includes(name)).map(({ proxy }) => proxy));
    const effect = name === cluster.registry.master ? 'reach no master' : 'would not reach it as master';
    return proxies.size === 0
      ? []
      : nodeFinding(
          unknownToProxy,
          name,
          `is unknown to the proxy ${[...proxies].join(', ')}, whose clients ${effect}`,
          fix,
        );
  });
}
