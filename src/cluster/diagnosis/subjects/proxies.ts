/** Nodes that a running HAProxy does not know, or does not reach. Pure. */

import type { UnreachedNode } from '../../../postgres/reports/worker-report.js';
import { renewProxies } from '../../../text/proxy-advice.js';
import { answeringNodes, answerOf, type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const unknownToProxy = condition('unknown-to-proxy', 'warning', 'proxy', 'none');
const unreachedByProxy = condition('unreached-by-proxy', 'warning', 'proxy', 'none');
const renewFile = `in containers, add the node to haproxy.cfg; otherwise, ${renewProxies}`;

export function proxyFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.registry.nodes.flatMap(({ name }) => [
    ...unknownFindings(cluster, name),
    ...unreachedFindings(cluster, name),
  ]);
}

/** The standbys to which the master's worker refuses a switchover that is not forced. */
export function unreachedStandbys(cluster: ClusterPoll): readonly UnreachedNode[] {
  return (masterOf(cluster)?.logins?.unreached ?? []).filter(({ node }) => node !== cluster.registry.master);
}

function effectOf({ registry }: ClusterPoll, name: string): string {
  return `whose clients ${name === registry.master ? 'reach no master' : 'would not reach it as master'}`;
}

function unknownFindings(cluster: ClusterPoll, name: string): readonly Finding[] {
  const gaps = answeringNodes(cluster).flatMap(({ poll }) => poll.logins?.proxyGaps ?? []);
  const proxies = new Set(gaps.filter(({ nodes }) => nodes.includes(name)).map(({ proxy }) => proxy));
  const text = `is unknown to the proxy ${[...proxies].join(', ')}, ${effectOf(cluster, name)}`;
  return proxies.size === 0 ? [] : [nodeFinding(unknownToProxy, name, text, renewFile)];
}

function unreachedFindings(cluster: ClusterPoll, name: string): readonly Finding[] {
  const reported = answeringNodes(cluster)
    .flatMap(({ poll }) => poll.logins?.unreached ?? [])
    .filter(({ node }) => node === name);
  const there = answerOf(cluster, name);
  // The finding listener-closed has the cause.
  const causes = there?.logins?.listenerError ? (['server'] as const) : (['listener', 'server'] as const);
  return causes.flatMap((cause) => {
    const found = reported.find((one) => one.cause === cause);
    if (found === undefined) return [];
    const port = cause === 'server' ? 'PostgreSQL port' : 'HTTP listener';
    const listen = there?.keeperSettings['http_listen'] ?? 'off';
    const setting = cause === 'server' ? '' : ` (pg_keeper.http_listen is ${listen} there)`;
    const text = `cannot be reached on its ${port} by the proxy ${found.proxies}, ${effectOf(cluster, name)}`;
    const fix = `let the proxy's host reach the ${port} of ${name}${setting}: check the firewalls, and the address and port in haproxy.cfg. To renew that file outside containers, ${renewProxies}`;
    return { ...nodeFinding(unreachedByProxy, name, text, fix), subject: cause };
  });
}
