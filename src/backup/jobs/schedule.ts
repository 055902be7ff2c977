/** When the next backup is due, and of which type. Pure. */

import type { Settings } from '../../settings/settings.js';
import type { BackupHistory, BackupType } from '../sql/backups.js';

export type Schedule = Pick<Settings, 'backupEveryMs' | 'backupFullEveryMs' | 'backupAtMs'>;

/** Periods count from a Sunday, so that a weekly backup falls on one. */
const firstSunday = Date.UTC(1970, 0, 4);
const firstRetryMs = 60_000;
const maxRetryMs = 3_600_000;

/** Null if none is due. Any number of missed periods makes one backup due. So does a request, or a gap in the archive. */
export function dueBackup(history: BackupHistory, schedule: Schedule, now: number): BackupType | null {
  const { lastStartedAt, lastFullStartedAt, lastFailure, failures } = history;
  const { backupEveryMs, backupFullEveryMs, backupAtMs } = schedule;
  const isInPeriod = (at: number | null, periodMs: number): boolean =>
    at !== null && at >= now - ((now - firstSunday - backupAtMs) % periodMs);
  const neededSince = Math.max(history.askedAt ?? 0, history.gap?.at ?? 0);
  const needsFull = (history.fullAskedAt ?? 0) > (lastFullStartedAt ?? 0);
  const isScheduled = !isInPeriod(lastStartedAt, backupEveryMs);
  if (history.awaitsArchive || !(isScheduled || needsFull || neededSince > (lastStartedAt ?? 0))) return null;
  const retryMs = Math.min(firstRetryMs * 2 ** (failures - 1), maxRetryMs, backupEveryMs);
  const isFirstTry = neededSince > (history.lastAttemptAt ?? 0);
  if (lastFailure !== null && !isFirstTry && now < lastFailure.endedAt + retryMs) return null;
  if (needsFull || lastFullStartedAt === null) return 'full';
  return isScheduled && !isInPeriod(lastFullStartedAt, backupFullEveryMs) ? 'full' : 'incr';
}
