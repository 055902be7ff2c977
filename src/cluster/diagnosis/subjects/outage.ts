/** A cluster without a master. Pure. */
import { isSilence } from '../../../postgres/client/failure.js';
import { type ClusterPoll, nodeOf } from '../../polls/cluster-poll.js';
import { votesOfMaster } from '../../polls/quorum.js';
import type { Reach } from '../../polls/server-facts.js';
import { condition, type Finding, findingOf } from '../finding.js';
import { awaitsOperator, lostHostFix } from '../forecast/way-out.js';

/** `status` and `explain` say it in their first line. `status` repeats it only to give the command that a pair waits for. */
export const noMaster = condition('no-master', 'problem', 'master', 'polled', ['check']);

export function outageFindings(cluster: ClusterPoll, reach: readonly Reach[]): readonly Finding[] {
  const { master } = cluster.registry;
  const poll = nodeOf(cluster, master)?.poll;
  const finding = (fact: string): readonly Finding[] => [
    findingOf(
      noMaster,
      null,
      `no master is in sight: ${master} ${fact}`,
      'run pgkeeper explain to see why no standby has taken over',
    ),
  ];
  if (poll?.kind !== 'silent') return poll?.observation.inRecovery ? finding('is a standby now') : [];
  const { held, needed } = votesOfMaster(cluster);
  const mayRun =
    !isSilence(poll.failure.kind) ||
    held >= needed ||
    reach.some(({ to, reached }) => to === master && reached);
  if (mayRun) return [];
  const standby = awaitsOperator(cluster);
  if (standby === null) return finding('does not answer');
  const text = `no master is in sight: ${master} does not answer, and ${standby} may not take over alone`;
  return [
    findingOf({ ...noMaster, shownBy: ['status', 'check'] }, null, text, lostHostFix(cluster, standby)),
  ];
}
