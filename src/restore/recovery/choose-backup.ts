/** Chooses the backup of a restore from pgBackRest's catalogue. pgBackRest itself chooses by time alone. Pure. */
import { parseLsn } from '../../core/formats/lsn.js';
import { isInHistory, type StoredBackup } from '../../process/archive/repository.js';
import type { History } from '../../process/copy/timelines.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import type { RecoveryTarget } from './recovery-target.js';
import { timeText } from './target-time.js';

export interface BackupQuery {
  readonly target: RecoveryTarget | null;
  /** The value of --backup. */
  readonly label: string | null;
  /** That of the timeline to follow. Null if it is not chosen yet. */
  readonly history: History | null;
  /** A time at which the target transaction had not begun; 0 if none is known. Null to take the newest backup. */
  readonly beforeXidMs: number | null;
}

export interface BackupChoice {
  readonly backup: StoredBackup;
  /** Why the backup cannot serve, or null. */
  readonly problem: string | null;
  /** The labels to try instead: the previous backup, and the newest that shares no file with this one. */
  readonly older: readonly string[];
}

function endsBefore(
  { endedAt, endLsn }: StoredBackup,
  target: RecoveryTarget | null,
  marginMs: number,
): boolean {
  if (target?.kind === 'lsn') return endLsn <= parseLsn(target.value);
  return target?.ms === undefined || endedAt + marginMs <= target.ms;
}

export function chooseBackup(all: readonly StoredBackup[], query: BackupQuery): BackupChoice {
  const { target, label, history, beforeXidMs } = query;
  const [oldest] = all;
  if (oldest === undefined)
    throw new CommandFailure(exitCodes.failed, 'the repository has no backup set of this cluster', [
      'If the cluster runs, take one with: pgkeeper backup now',
    ]);
  const isUsable = (one: StoredBackup): boolean => history === null || isInHistory(one, history);
  // The catalogue has whole seconds. A backup that ended in the target's second serves only if there is no other.
  const marginMs = endsBefore(oldest, target, 1000) ? 1000 : 0;
  const fitting = all.filter((one) =>
    label === null ? endsBefore(one, target, marginMs) : one.label === label,
  );
  const preferred = fitting.some(isUsable) ? fitting.filter(isUsable) : fitting;
  // Like pgBackRest, this prefers the first repository.
  const repo = Math.min(...preferred.map((one) => one.repo));
  const candidates = preferred.filter((one) => one.repo === repo);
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
          `Its newest backups are: ${all
            .slice(-5)
            .map((one) => one.label)
            .join(', ')}`,
        ]);
  const earlier = all
    .slice(0, all.indexOf(backup))
    .filter((one) => isUsable(one) && one.label !== backup.label);
  const setOf = (one: StoredBackup): string => one.label.split('_')[0] ?? '';
  const older = [earlier.at(-1), earlier.findLast((one) => setOf(one) !== setOf(backup))];
  return {
    backup,
    problem: isUsable(backup)
      ? null
      : `it is of timeline ${backup.timeline}, and not in the history of timeline ${history?.timeline}, which the restore follows`,
    older: [...new Set(older.flatMap((one) => one?.label ?? []))],
  };
}
