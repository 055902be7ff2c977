/** The gauges of the WAL archive and of the last backup. */
import type { ArchiveFigures } from '../../core/model/server-figures.js';
import type { Scrape } from './scrape.js';

export interface BackupStatus {
  /** The end of the newest backup, in seconds since 1970; 0 = none is known. */
  readonly endedAt: number;
  /** Null if the status cannot be read. */
  readonly intervalSeconds: number | null;
}

/** An unreadable status counts as a missing backup, so that the alert fires. */
export const unknownBackup: BackupStatus = { endedAt: 0, intervalSeconds: null };

export function addArchiveMetrics(scrape: Scrape, archive: ArchiveFigures | null): void {
  scrape.gauge('archiving', 'Whether the local server is meant to archive WAL now.', archive !== null);
  scrape.gauge(
    'archive_failing',
    'Whether archiving fails, hangs or has no command.',
    archive !== null && (archive.failsOn !== null || archive.isSuspended || archive.isStalled),
  );
  scrape.gauge(
    'archive_delay_seconds',
    'How long the oldest complete WAL file has waited to be archived.',
    archive?.delaySeconds ?? 0,
  );
}

export function addBackupMetrics(scrape: Scrape, { endedAt, intervalSeconds }: BackupStatus): void {
  scrape.gauge('last_backup_time_seconds', 'When the newest backup ended, or 0 if none is known.', endedAt);
  scrape.gauge('backup_interval_seconds', 'The intended time between backups.', intervalSeconds);
}
