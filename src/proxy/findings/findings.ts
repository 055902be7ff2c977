/** Every finding about HAProxy and the pools that follows from a poll of the cluster. Pure. */
import type { Finding } from '../../cluster/diagnosis/finding.js';
// The prediction of a switchover needs these too, so they lie below this folder.
import { proxyFindings } from '../../cluster/diagnosis/subjects/proxies.js';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { poolFindings } from './pools.js';

export function findingsOfProxies(cluster: ClusterPoll): readonly Finding[] {
  return [proxyFindings, poolFindings].flatMap((find) => find(cluster));
}
