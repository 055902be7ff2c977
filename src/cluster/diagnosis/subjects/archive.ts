/** A WAL archive that does not work. Pure. */
import { answeringNodes, type ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const failing = condition('archive-failing', 'warning', 'archive');
const suspended = condition('archive-suspended', 'warning', 'archive');

export function archiveFindings(cluster: ClusterPoll): readonly Finding[] {
  return answeringNodes(cluster).flatMap(({ voter: { name }, poll: { archiver } }) => {
    if (archiver?.failsOn)
      return nodeFinding(
        failing,
        name,
        `cannot archive ${archiver.failsOn}, so its WAL piles up`,
        'its server log has the reason; repair the archive, or correct archive_command with pgkeeper set',
      );
    if (archiver?.isSuspended !== true) return [];
    return nodeFinding(
      suspended,
      name,
      'has archive_mode on and no archive_command, so its WAL piles up',
      'after a major upgrade, run pgkeeper upgrade again; otherwise set archive_command',
    );
  });
}
