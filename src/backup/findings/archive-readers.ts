/** Nodes whose restore_command is not guarded. See P41 in docs/internals/postgresql.md. Pure. */

import { about, type Finding } from '../../cluster/diagnosis/finding.js';
import { answered, answeringNodes, type ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { archiveGuard, isUnguarded, withoutGuard } from '../../core/formats/restore-command.js';
import { valueProblem } from '../../settings/cluster/names.js';
import { archiveRiskText, endArchiveReading } from '../../text/archive-advice.js';

const topic = 'restore_command';

/** The command that every node and replica has, if `pgkeeper set` can store it. Otherwise null. */
export function commonRestoreCommand({ nodes, replicas = [] }: ClusterPoll): string | null {
  const found = [...nodes.filter(({ voter }) => voter.kind === 'node'), ...replicas].map(
    (node) => answered(node)?.restore,
  );
  const [command, ...others] = new Set(found.map((one) => one && withoutGuard(one.command)));
  return command === undefined || others.length > 0 || valueProblem(topic, command) !== null ? null : command;
}

export function archiveReaderFindings(cluster: ClusterPoll): readonly Finding[] {
  return answeringNodes(cluster).flatMap(({ voter, poll: { observation, restore } }) => {
    if (!observation.readsArchive) return [];
    const needsEdit =
      restore?.gateGuards === false && isUnguarded(restore.command) && commonRestoreCommand(cluster) === null;
    const fix = needsEdit
      ? `put the first line before the command in that server's configuration, and run the second:\n${archiveGuard}`
      : 'replication slots keep the WAL too, and a node that has lost its slot then gets a full copy; to end that:';
    const text = `restore_command reads the archive: ${archiveRiskText}`;
    return about('warning', voter.name, topic, text, `${fix}\n${endArchiveReading}`);
  });
}
