/** What one worker knows of the backups. It travels in the worker report. Times are in milliseconds since 1970. */
import { formatDuration } from '../../text/duration.js';

export interface BackupReport {
  /** The end of the newest backup; 0 = none is known. */
  readonly endedAt: number;
  readonly intervalMs: number;
  /** backup_command is set, and not only backup_status_file. */
  readonly isScheduled: boolean;
  /** Another node may know a newer backup. */
  readonly isOverdue: boolean;
  readonly runningSince: number | null;
  /** Why the last run has failed. */
  readonly failure: string | null;
}

/** The report that speaks for the cluster. Among equals it is the first. */
export function newestBackup(reports: readonly BackupReport[]): BackupReport | undefined {
  return reports.toSorted((a, b) => b.endedAt - a.endedAt)[0];
}

export function backupTimeText(at: number): string {
  return `${new Date(at).toJSON()?.slice(0, 19).replace('T', ' ')} UTC`;
}

export function overdueText({ endedAt, intervalMs }: BackupReport): string {
  const last = endedAt === 0 ? 'none has succeeded' : `the last one ended at ${backupTimeText(endedAt)}`;
  return `${last}, and one is due every ${formatDuration(intervalMs)}`;
}
