/** Chooses the backup of a copy from pgBackRest's catalogue. pgBackRest itself chooses by time alone. Pure. */
import { parseLsn } from '../../core/formats/lsn.js';
import { isInHistory, type StoredBackup } from '../../process/archive/repository.js';
import type { History } from '../../process/copy/timelines.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';
import type { RecoveryTarget } from '../restore/recovery-target.js';
import { timeText } from '../restore/target-time.js';

export interface BackupQuery {
  readonly target: RecoveryTarget | null;
  /** The value of --backup. */
  readonly label: string | null;
  /** Null if this node does not have the history of the timeline to follow. */
  readonly history: History | null;
  /** As in `ArchiveSource`. */
  readonly beforeXidMs: number | null;
}

export interface BackupChoice {
  readonly backup: StoredBackup;
  /** Why the backup cannot serve, or null. */
  readonly problem: string | null;
  /** The labels to try instead: the previous backup, and the newest that shares no file with this one. */
  readonly older: readonly string[];
}

function endsBefore({ endedAt, endLsn }: StoredBackup, target: RecoveryTarget | null): boolean {
  if (target?.kind === 'lsn') return endLsn <= parseLsn(target.value);
  // The catalogue has whole seconds.
  return target?.ms === undefined || endedAt + 1000 <= target.ms;
}

export function chooseBackup(all: readonly StoredBackup[], query: BackupQuery): BackupChoice {
  const { target, label, history, beforeXidMs } = query;
  const [oldest] = all;
  if (oldest === undefined)
    throw new CommandFailure(exitCodes.failed, 'the repository has no backup set of this cluster', [
      'Take one with: pgkeeper backup now',
    ]);
  const fitting = all.filter((one) => (label === null ? endsBefore(one, target) : one.label === label));
  // Like pgBackRest, this prefers the first repository.
  const repo = Math.min(...fitting.map((one) => one.repo));
  const candidates = fitting.filter((one) => one.repo === repo);
  const backup =
    candidates.findLast((one) => one.endedAt <= (beforeXidMs ?? Number.POSITIVE_INFINITY)) ?? candidates[0];
  if (backup === undefined)
    throw label === null
      ? new CommandFailure(
          exitCodes.failed,
          `${target?.text} is before the backup ${oldest.label}, the oldest one, which ended at ${timeText(oldest.endedAt)}`,
          ['Give a later target. pgkeeper backup list shows the times that can be restored.'],
        )
      : wrongUsage(`--backup ${label}: the repository has no such backup of this cluster`, [
          'pgkeeper backup list shows the labels.',
        ]);
  const isUsable = (one: StoredBackup): boolean => history === null || isInHistory(one, history);
  const earlier = all.slice(0, all.indexOf(backup)).filter(isUsable);
  const setOf = (one: StoredBackup): string => one.label.split('_')[0] ?? '';
  const older = [earlier.at(-1), earlier.findLast((one) => setOf(one) !== setOf(backup))];
  return {
    backup,
    problem: isUsable(backup)
      ? null
      : `a former master has finished it after the cluster had left timeline ${backup.timeline}`,
    older: [...new Set(older.flatMap((one) => one?.label ?? []))],
  };
}

/**
 * The maps in pgBackRest's configuration lead to the node's own directories. Since 2.55, it refuses another timeline
 * than the backup's unless the archive has that history file. So the target and the timeline are set afterwards.
 */
export function restoreCommandOf(call: string, { repo, label }: StoredBackup): string {
  return [
    `${call} --pg1-path=%d --repo=${repo} --set=${shellWord(label)} --type=default --target-timeline=current`,
    '--tablespace-map-all="$PGKEEPER_TABLESPACE_DIRECTORY" --reset-tablespace-map --reset-link-map --no-link-all restore',
  ].join(' ');
}
