/** Which times pgBackRest's backups and WAL can restore. Pure. */
import { isInHistory, type StoredBackup } from '../../../process/archive/repository.js';
import type { History } from '../../../process/copy/timelines.js';
import { segmentName, segmentStart } from '../../../process/copy/wal-files.js';

/** Times are in milliseconds since 1970. */
export interface RestorablePeriod {
  readonly from: number;
  /** When its last segment was archived. The last commit is a little earlier. */
  readonly to: number;
  /** The missing segment that ends it, or null at the end of the archive. */
  readonly gap: string | null;
}

export interface Restorable {
  readonly periods: readonly RestorablePeriod[];
  /** Why a backup cannot be recovered, by its label. */
  readonly problems: ReadonlyMap<string, string>;
}

/** `backups` are those of one repository, oldest first. `files` has the time at which each WAL file was archived. */
export function restorableOf(
  backups: readonly StoredBackup[],
  files: ReadonlyMap<string, number>,
  history: History,
  segmentBytes: number,
): Restorable {
  const size = BigInt(segmentBytes);
  const nameAt = (start: bigint): string =>
    segmentName(
      history.past.find(({ end }) => end >= start + size)?.timeline ?? history.timeline,
      start,
      segmentBytes,
    );
  let last = 0n;
  for (const name of files.keys()) {
    const start = name.length === 24 ? segmentStart(name, segmentBytes) : 0n;
    if (start > last && name === nameAt(start)) last = start;
  }
  const periods: RestorablePeriod[] = [];
  const problems = new Map<string, string>();
  let [end, endOfPeriod] = [0n, 0n];
  for (const backup of backups) {
    if (!isInHistory(backup, history)) {
      problems.set(backup.label, 'of an abandoned timeline');
      continue;
    }
    const start = segmentStart(backup.firstSegment, segmentBytes);
    if (start > end) end = start;
    while (files.has(nameAt(end))) end += size;
    if (end < backup.endLsn) problems.set(backup.label, `lacks ${nameAt(end)}`);
    else if (end !== endOfPeriod) {
      // The catalogue has whole seconds.
      const from = backup.endedAt + 1000;
      periods.push({
        from,
        to: Math.max(from, files.get(nameAt(end - size)) ?? 0),
        gap: end < last ? nameAt(end) : null,
      });
      endOfPeriod = end;
    }
  }
  return { periods, problems };
}
