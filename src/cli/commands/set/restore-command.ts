/** Completes and reports a change of restore_command or read_archive. Each worker adds the guard on its host. Pure. */
import { commonRestoreCommand } from '../../../backup/findings/archive-readers.js';
import type { Answers, NodeAnswer } from '../../../cluster/requests/node-answers.js';
import { archiveGuard, isUnguarded } from '../../../core/formats/restore-command.js';
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { readArchiveSetting } from '../../../process/archive/archive-access.js';
import { archiveRiskText, guardAddedText } from '../../../text/archive-advice.js';
import { parseBoolean } from '../../../text/setting-values.js';

const name = 'restore_command';

/** Without the gate, a worker can guard only a stored command. So read_archive=off stores the one that all nodes have. */
export function withCommonCommand(changes: Changes, { cluster, nodes }: Answers): Changes {
  if (parseBoolean(changes[readArchiveSetting] ?? '') !== false || Object.hasOwn(changes, name))
    return changes;
  const isNeeded = nodes.some(
    ({ poll }) => poll?.restore?.gateGuards === false && isUnguarded(poll.restore.command),
  );
  const command = isNeeded ? commonRestoreCommand(cluster) : null;
  return command === null ? changes : { ...changes, [name]: command };
}

/** A gate shows the effect of read_archive when the worker has reloaded its settings. */
export function isArchiveAccessApplied(changes: Changes, nodes: readonly NodeAnswer[]): boolean {
  const wanted = parseBoolean(changes[readArchiveSetting] ?? '');
  return nodes.every(({ away, poll }) => {
    if (wanted === null || away !== null || poll?.restore?.gateGuards !== true) return true;
    return wanted ? !poll.restore.command.startsWith(archiveGuard) : !isUnguarded(poll.restore.command);
  });
}

/** `nodes` were read after the change. */
export function archiveWarnings(changes: Changes, nodes: readonly NodeAnswer[]): readonly string[] {
  if (!Object.hasOwn(changes, name) && !Object.hasOwn(changes, readArchiveSetting)) return [];
  const readers = nodes.filter(({ poll }) => poll?.observation.readsArchive).map((node) => node.name);
  if (readers.length > 0)
    return [
      `${name} reads the archive on ${readers.join(', ')}: ${archiveRiskText}; pgkeeper check shows how to end that`,
    ];
  const isInFiles = nodes.some(({ poll }) => poll?.restore?.gateGuards === false);
  return isInFiles && isUnguarded(changes[name] ?? '')
    ? [
        `${guardAddedText}; the stored command overrides each server's own, until pgkeeper set --reset ${name}`,
      ]
    : [];
}
