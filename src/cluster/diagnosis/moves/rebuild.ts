/** Whether a server may be replaced by a fresh copy now. The command and that server's worker both ask. Pure. */
import { standbysKeepingUp } from '../../../core/history/ranking.js';
import { openRequest } from '../../../core/model/plan.js';
import type { Observation } from '../../../core/model/types.js';
import { streamOf } from '../../../core/switchover/switchover-checks.js';
import { answerOf, type ClusterPoll, heldByMaster, masterOf } from '../../polls/cluster-poll.js';
import { votesOfMaster } from '../../polls/quorum.js';
import { commitsWaitFor, majorityProblem } from './readiness.js';

/** Of a node or a replica. Null if it does not answer. */
export function serverObservation({ nodes, replicas = [] }: ClusterPoll, name: string): Observation | null {
  return answerOf({ nodes: [...nodes, ...replicas] }, name)?.observation ?? null;
}

/** The reason against it, or null. */
export function rebuildProblem(cluster: ClusterPoll, name: string): string | null {
  const { registry } = cluster;
  const master = masterOf(cluster)?.observation;
  const { held, needed, voters } = votesOfMaster(cluster);
  if (registry.master === name) return `${name} is the master`;
  if (master === undefined) return `${registry.master} does not answer as master`;
  if (held < needed)
    return `the master holds only ${held} of ${voters} votes, so ${name} may have commits that it lacks`;
  if (openRequest(registry) !== null) return 'a switchover is under way';
  if (serverObservation(cluster, name)?.inRecovery === false)
    return `${name} accepts writes; stop its server first`;
  const majority = heldByMaster(cluster).has(name) ? majorityProblem(cluster, name) : null;
  if (majority !== null) return majority;
  const confirms = registry.syncMembers.includes(name) && streamOf(master, name) !== undefined;
  return confirms && (commitsWaitFor(cluster, name) || !hasOtherCopy(cluster, name))
    ? `commits would wait, because no other standby can confirm them in place of ${name}; add or bring back a standby, or stop the server of ${name} yourself first`
    : null;
}

/** True if a third node has the master's data, so that those of `name` may be removed before the copy. */
export function hasOtherCopy(cluster: ClusterPoll, name: string): boolean {
  const master = masterOf(cluster)?.observation;
  return cluster.nodes.some(
    ({ voter, poll }) =>
      voter.name !== name &&
      poll.kind === 'answered' &&
      master !== undefined &&
      standbysKeepingUp(master).includes(voter.name),
  );
}
