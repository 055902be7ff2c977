/** Which voters would be of no use in this node's election, by the workers' reports. Only proven faults count. Pure. */
import type { WorkerReport } from '../../../postgres/reports/worker-report.js';
import { type FailoverEffect, isProven } from '../../../text/failover-effect.js';

const harmsFollower: readonly FailoverEffect[] = ['following', 'election', 'failover'];

/** `barred`: the servers on which this node's own trial logins fail. */
export function unfitVoters(
  self: string,
  { faults = [] }: Pick<WorkerReport, 'faults'>,
  barred: readonly string[],
  reports: ReadonlyMap<string, WorkerReport>,
): readonly string[] {
  const unfit = new Set(barred);
  if (faults.some(({ failover }) => isProven(failover) && failover !== 'following')) unfit.add(self);
  for (const [peer, report] of reports) {
    const cannotFollow =
      report.faults?.some(({ failover }) => harmsFollower.includes(failover)) ||
      report.failures.some(({ server, login }) => server === self && login === 'replication');
    if (cannotFollow) unfit.add(peer);
  }
  return [...unfit].sort();
}
