/** An overloaded master, hosts that are too slow to elect one, and a recent stall that nearly cost it its lease. Pure. */

import { formatDuration } from '../../../text/duration.js';
import {
  answered,
  answerOf,
  type ClusterPoll,
  isSameNode,
  masterOf,
  settingsOfNode,
} from '../../polls/cluster-poll.js';
import type { LateRenewal } from '../../polls/late-renewals.js';
import { about, condition, type Finding, findingOf, nodeFinding } from '../finding.js';

const overloaded = condition('overloaded', 'warning', 'load', 'none', ['status', 'check', 'explain']);
const lacksCpu = condition('lacks-cpu', 'warning', 'load', 'none', ['status', 'check', 'explain']);

function reportsLoad({ nodes }: ClusterPoll, name: string, asMaster: boolean): boolean {
  return nodes
    .flatMap((node) => answered(node)?.overloaded ?? [])
    .some((worker) => isSameNode(worker, name) && (worker.state.role === 'master') === asMaster);
}

export function isOverloaded(cluster: ClusterPoll, name: string): boolean {
  return reportsLoad(cluster, name, true);
}

export function starvationFindings(cluster: ClusterPoll): readonly Finding[] {
  const names = cluster.nodes
    .map(({ voter }) => voter.name)
    .filter((name) => reportsLoad(cluster, name, false));
  if (names.length === 0 || masterOf(cluster) !== null) return [];
  return [
    findingOf(
      lacksCpu,
      null,
      `there is too little CPU time on ${names.join(', ')}, so the election of a master is slow, and may fail again and again`,
      'stop other work on those hosts, or raise their CPU limit. If you cannot, raise the failover timeout as docs/failover-timeout.md describes',
    ),
  ];
}

export function overloadFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master } = cluster.registry;
  if (master === null || !isOverloaded(cluster, master)) return [];
  const text =
    'is overloaded: its logins or its worker are slow, but its open sessions answer, so it stays master';
  return [
    nodeFinding(overloaded, master, text, 'reduce its load, or end the session whose lock blocks new logins'),
  ];
}

/** The warning ends as soon as T is long enough. */
export function lateRenewalFindings(cluster: ClusterPoll, late: LateRenewal | null): readonly Finding[] {
  const { master } = cluster.registry;
  const poll = answerOf(cluster, master);
  const settings = poll ? settingsOfNode(poll, master ?? '').settings : null;
  if (late === null || settings === null) return [];
  const { node, at, lateMs, slackMs, comfortableMs } = late;
  const count = Math.ceil(comfortableMs / settings.keepaliveTimeMs);
  if (count <= settings.keepaliveCount) return [];
  // Unless it is set, lease_ttl follows T.
  const leaseTtlMs = Math.floor((settings.leaseTtlMs * count) / settings.keepaliveCount);
  const lease = poll?.keeperSettings['lease_ttl'] ? ` pg_keeper.lease_ttl=${leaseTtlMs}ms` : '';
  return [
    about(
      'warning',
      node,
      'lease slack',
      `renewed its lease ${lateMs} ms late at ${at.toISOString().slice(0, 19)}Z, and the lease ends after a delay of ${slackMs} ms; a failover timeout of ${formatDuration(comfortableMs)} would have left enough margin`,
      `find what stalled the hosts or the network then, or raise the failover timeout:\npgkeeper set pg_keeper.keepalive_count=${count}${lease}`,
    ),
  ];
}
