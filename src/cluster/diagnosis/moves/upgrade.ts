/** Whether a cluster is complete enough for a major upgrade. Pure. */
import { isInMaintenance } from '../../../core/model/plan.js';
import { answerOf, type ClusterPoll } from '../../polls/cluster-poll.js';
import { masterProblem, standbyProblem } from './readiness.js';

/** Old standbys that missed the upgrade could elect an old master, so every voter must take part. */
export function upgradeObstacles(cluster: ClusterPoll, master: string): readonly string[] {
  const { registry } = cluster;
  const problemOf = (name: string, kind: 'node' | 'witness'): string | null => {
    if (kind === 'witness')
      return answerOf(cluster, name) === null ? `the witness ${name} does not answer` : null;
    return isInMaintenance(registry, name) ? `${name} is in maintenance` : standbyProblem(cluster, name);
  };
  const absent = registry.nodes
    .flatMap(({ name, kind }) => (name === master ? null : problemOf(name, kind)) ?? [])
    .map((problem) => `${problem}; every voter must take part, so bring it back or remove it`);
  const leaving = registry.voters
    .filter((voter) => !registry.nodes.some(({ name }) => name === voter.name))
    .map(
      ({ name }) =>
        `${name} was removed, and is still a voter; wait until pgkeeper status no longer shows it`,
    );
  return [masterProblem(cluster, master) ?? [], absent, leaving].flat();
}
