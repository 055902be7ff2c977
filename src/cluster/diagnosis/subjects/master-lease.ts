/** A master that goes on without its lease, while its standbys confirm its WAL. Pure. */
import {
  lastingLapse,
  type Outlook,
  outlookText,
  permitInUse,
} from '../../../core/detection/master-lease.js';
import type { PermitState } from '../../../core/model/permit.js';
import { howTo } from '../../../text/platform-advice.js';
import { type ClusterPoll, masterOf, workerStateOf } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';
import type { Forecast } from '../forecast/forecast.js';

export const withoutLease = condition('without-lease', 'problem', 'lease', 'none', [
  'status',
  'check',
  'explain',
]);

/** The master's permit, if it is valid. */
export function validPermit(cluster: ClusterPoll): PermitState | null {
  const permit = masterOf(cluster)?.observation.gate?.permit;
  return permit?.state === 'ready' || permit?.state === 'in-use' ? permit : null;
}

const hasWorker = (cluster: ClusterPoll): boolean =>
  workerStateOf(cluster, cluster.registry.master ?? '') !== null;

/** The master's permit while it is in use. A worker that has just started gets a moment to collect its votes. */
export function lapseOf(cluster: ClusterPoll): PermitState | null {
  const observation = masterOf(cluster)?.observation;
  return hasWorker(cluster) ? lastingLapse(observation) : permitInUse(observation);
}

export function lapseText(outlook: Outlook, successor: string | null): string {
  return `is master without its lease, and accepts only commits that its standbys confirm; ${outlookText(outlook, successor !== null)}`;
}

export function masterLeaseFindings(
  cluster: ClusterPoll,
  { master, would_promote: next }: Forecast,
): readonly Finding[] {
  const lapse = lapseOf(cluster);
  if (lapse === null || master === null) return [];
  const fix =
    lapse.isStarved === true
      ? 'reduce the load, or give it more CPU time'
      : hasWorker(cluster)
        ? 'read the log of its worker: the worker hangs, or cannot reach a majority of the voters'
        : `on its host: ${howTo('start-worker')}`;
  return [nodeFinding(withoutLease, master, lapseText(lapse, next), fix)];
}
