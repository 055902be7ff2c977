/** Reads backup_status_file, in which a backup job records its last backup. */
import { readFile, stat } from 'node:fs/promises';
import { type BackupStatus, unknownBackup } from '../../http/metrics/backup-metrics.js';

const largestBytes = 100;
/** Ten digits refuse a time in milliseconds, which would never be overdue. */
const linePattern = /^(\d{1,10})\s+([1-9]\d{0,9})$/;

/** Never rejects. */
export async function readBackupStatus(path: string): Promise<BackupStatus> {
  const text = await stat(path)
    .then((file) => (file.isFile() && file.size <= largestBytes ? readFile(path, 'utf8') : ''))
    .catch(() => '');
  const match = linePattern.exec(text.trim());
  return match === null ? unknownBackup : { endedAt: Number(match[1]), intervalSeconds: Number(match[2]) };
}
