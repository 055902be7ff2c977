/** Whether a step of a restart may begin. Pure. */

import {
  majorityProblem,
  masterProblem,
  restartProblem,
  standbyProblem,
} from '../../diagnosis/moves/readiness.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import type { Step } from './order.js';

/** Why the step must not begin now, or null. */
export function stepProblem(cluster: ClusterPoll, master: string, step: Step): string | null {
  return (
    masterProblem(cluster, master) ??
    (step.action === 'switchover' ? standbyProblem(cluster, step.target) : null) ??
    (step.action === 'restart-standby' ? restartProblem(cluster, step.node) : null) ??
    majorityProblem(cluster, step.node)
  );
}
