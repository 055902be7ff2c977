/** Warns of HTTP listeners that ask for no token, as in a cluster from before release 0.10.0. Pure. */

import { about, type Finding } from '../cluster/diagnosis/finding.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { hasListener, tokenFileOf } from '../cluster/polls/listeners.js';
import { requireTokenCommand } from '../http/token.js';

const text = "anyone who reaches the HTTP port can read the dashboard, the metrics and the cluster's details";
const fix = `give Prometheus the token that pgkeeper uri --dashboard prints. Then require it; health checks need none:\n${requireTokenCommand}`;

/** `guarded` is the node whose worker has its token file from a flag or a variable, which no server shows. */
export function openListenerFindings(cluster: ClusterPoll, guarded: string | null): readonly Finding[] {
  return [...cluster.nodes, ...(cluster.replicas ?? [])]
    .filter((node) => node.voter.kind !== 'witness' && node.voter.name !== guarded)
    .filter((node) => hasListener(node) && tokenFileOf(node) === null)
    .map(({ voter }) => about('warning', voter.name, 'HTTP token', text, fix));
}
