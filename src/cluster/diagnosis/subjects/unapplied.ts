/** What `pgkeeper run` was given on a node, and has not applied. Pure. */
import { runTopics } from '../../../postgres/reports/run-report.js';
import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

export const notApplied = condition('not-applied', 'warning', 'not applied', 'none');

export function unappliedFindings({ nodes }: ClusterPoll): readonly Finding[] {
  return nodes.flatMap((node) =>
    (answered(node)?.unapplied ?? []).map(({ topic, reason, fix }) =>
      nodeFinding(notApplied, node.voter.name, `has not applied ${runTopics[topic]}: ${reason}`, fix || null),
    ),
  );
}
