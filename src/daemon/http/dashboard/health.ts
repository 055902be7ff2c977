/**
 * The health of the cluster in one sentence. It is a problem if clients may be unable to write now, and a
 * warning if anything else needs attention. Pure.
 */

import type { ClusterStatus } from '../../../cluster/diagnosis/cluster-status.js';
import { lapseText } from '../../../cluster/diagnosis/subjects/master-lease.js';
import type { Cluster, Overview } from '../../../http/dashboard/data.js';
import { counted } from '../../../terminal/output.js';

export function healthOf(status: ClusterStatus, cluster: Cluster, isHolding: boolean): Overview['health'] {
  const problem = cluster.takeover.isMasterAlive
    ? masterProblem(status, isHolding)
    : missingMaster(status, cluster);
  if (problem !== null) return { level: 'problem', text: problem };
  const weakness = weaknessOf(status, cluster);
  if (weakness !== null) return { level: 'warning', text: `${status.master} takes writes, but ${weakness}.` };
  return {
    level: 'ok',
    text: `All is well: ${status.master} takes writes, and ${status.would_promote} is ready to take over.`,
  };
}

function otherWritable({ nodes, master }: ClusterStatus): string | undefined {
  return nodes.find(({ name, role, reachable }) => reachable && role === 'master' && name !== master)?.name;
}

function masterProblem(status: ClusterStatus, isHolding: boolean): string | null {
  const { master, quorum, nodes } = status;
  const rival = otherWritable(status);
  if (rival !== undefined) return `${master} is the master, but ${rival} is writable too.`;
  if (isHolding) return `${master} is the master, but its commits wait for standbys.`;
  const disk = nodes.find(({ name }) => name === master)?.disk ?? null;
  if (disk !== null) return `${master} is the master, but its disk is ${disk}.`;
  const { without_lease: lapse } = status;
  if (lapse !== undefined)
    return `${master} ${lapseText({ graceLeftMs: lapse.grace_left_ms, isStarved: lapse.overloaded === true }, status.would_promote)}.`;
  if (quorum.held < quorum.needed && status.pause === null)
    return `${master} is the master, but is seen to hold only ${quorum.held} of the ${quorum.needed} votes it needs.`;
  return null;
}

/** The master may be running beyond a partition, so the sentence claims only what this node can see. */
function missingMaster(status: ClusterStatus, { votes }: Cluster): string {
  const { master, nodes, would_promote: next } = status;
  const promoted = otherWritable(status);
  if (promoted !== undefined) return `${promoted} is writable, but is not recorded as the master yet.`;
  const answering = nodes.filter(({ reachable }) => reachable);
  const isStandbyNow = answering.some(({ name }) => name === master);
  if (!isStandbyNow && votes.held >= votes.needed)
    return `The master ${master} does not answer, but still holds ${votes.held} of ${votes.voters} votes.`;
  if (answering.length < votes.needed)
    return `No master is in sight: only ${answering.length} of ${votes.voters} voters can be reached from here.`;
  const last = `${master} ${isStandbyNow ? 'is a standby now' : 'does not answer'}`;
  if (status.pause !== null) return `There is no master: ${last}, and the cluster is paused.`;
  return `There is no master: ${last}, and ${next === null ? 'no node can' : `${next} is next to`} be promoted.`;
}

function weaknessOf(status: ClusterStatus, { warnings, takeover }: Cluster): string | null {
  if (status.pause !== null) return 'the cluster is paused, so no node would take over';
  const down = status.nodes.filter(({ reachable }) => !reachable).map(({ name }) => name);
  const subject = down.length > 2 ? `${down.length} servers` : down.join(' and ');
  const facts = [
    ...(down.length === 0 ? [] : [`${subject} ${down.length === 1 ? 'does' : 'do'} not answer`]),
    ...(takeover.doubt !== null
      ? ['a failover may fail']
      : status.would_promote === null || takeover.blockedBy.length > 0
        ? ['no node could take over']
        : []),
  ];
  if (facts.length > 0) return facts.join(', and ');
  if (status.sync === 'degraded') return 'no synchronous standby confirms them';
  return warnings.length === 0
    ? null
    : `${counted(warnings.length, 'warning needs', 'warnings need')} attention`;
}
