/** Which times pgBackRest's backups and WAL can restore. It chooses timelines as a restore does, and does no I/O itself. */
import type { ArchiveContents, ArchivedTimeline } from '../../process/archive/archive-contents.js';
import { begunAt, chooseTimeline, type KnownTimeline } from '../../process/archive/choose-timeline.js';
import { isInHistory, type StoredBackup } from '../../process/archive/repository.js';
import { type History, partingOf } from '../../process/copy/timelines.js';
import { segmentName, segmentStart } from '../../process/copy/wal-files.js';

/** Times are in milliseconds since 1970, and are whole seconds. Both ends can be restored. */
export interface RestorablePeriod {
  readonly from: number;
  readonly to: number;
  /** `fork`: the cluster has abandoned the later commits. `backup`: the next backup has a problem. */
  readonly end: 'archive' | 'gap' | 'fork' | 'backup';
  /** The missing segment that ends it, or null. */
  readonly gap: string | null;
  /** The timeline that a restore follows. */
  readonly timeline: number;
  /** The present cluster does not have these commits. */
  readonly isAbandoned: boolean;
  /** A backup from which all of it can be restored. */
  readonly backup: string;
}

/** The target times, from `from` until before `until`, for which a restore follows one timeline. */
export interface TimelineSpan {
  readonly followed: ArchivedTimeline;
  readonly from: number;
  readonly until: number;
}

export interface LastCommit {
  /** In microseconds since 1970. Null if none was found. */
  readonly at: number | null;
  /** The earliest segment after it that could not be fetched. */
  readonly unreadable: string | null;
}

/** What one repository has. */
export interface Stored {
  /** Oldest first. */
  readonly backups: readonly StoredBackup[];
  /** What each backup lacks of its own files, by its label. */
  readonly lostFiles: ReadonlyMap<string, string>;
  readonly segments: ReadonlySet<string>;
  readonly segmentBytes: number;
  /** Searches consecutive segments, newest first, for a commit that ends at or before `limit`. */
  readonly lastCommit: (segments: readonly string[], limit: bigint) => Promise<LastCommit>;
}

export function timelineSpans(
  contents: ArchiveContents,
  backups: readonly StoredBackup[],
  known: KnownTimeline,
): readonly TimelineSpan[] {
  const starts = contents
    .map((one) => begunAt(contents, backups, one))
    .sort((a, b) => a - b)
    .map((from) => ({ from, followed: chooseTimeline(contents, backups, { atMs: from, known }).followed }))
    .filter(({ followed }, i, all) => followed !== all[i - 1]?.followed);
  return starts.map((one, i) => ({ ...one, until: starts[i + 1]?.from ?? Number.POSITIVE_INFINITY }));
}

/** The segment in which a timeline ends is read from the next timeline. */
function nameAt({ past, timeline }: History, start: bigint, segmentBytes: number): string {
  const owner = past.find(({ end }) => end >= start + BigInt(segmentBytes))?.timeline ?? timeline;
  return segmentName(owner, start, segmentBytes);
}

/** Why a backup cannot restore the present cluster, or null. */
export function problemOf(backup: StoredBackup, stored: Stored, present: History): string | null {
  const { lostFiles, segments, segmentBytes } = stored;
  const lost = lostFiles.get(backup.label);
  if (lost !== undefined) return lost;
  if (!isInHistory(backup, present)) return 'of an abandoned timeline';
  const size = BigInt(segmentBytes);
  for (
    let start: bigint = segmentStart(backup.firstSegment, segmentBytes);
    start < backup.endLsn;
    start += size
  ) {
    const name = segmentName(backup.timeline, start, segmentBytes);
    if (!segments.has(name) && !segments.has(nameAt(present, start, segmentBytes))) return `lacks ${name}`;
  }
  return backup.hasDamagedPages ? 'has damaged pages' : null;
}

/** Sound backups that follow each other, and the WAL without a gap from the first of them on. */
interface Run {
  readonly first: StoredBackup;
  readonly start: bigint;
  readonly end: bigint;
  /** From then on, a restore chooses a backup that is not of this run. */
  until: number;
}

/** The catalogue has whole seconds. */
const usableFrom = ({ endedAt }: StoredBackup): number => endedAt + 1000;

function runsOf({ backups, lostFiles, segments, segmentBytes }: Stored, history: History): readonly Run[] {
  const runs: Run[] = [];
  let open = null as Run | null;
  let end = 0n;
  for (const backup of backups.filter((one) => isInHistory(one, history))) {
    const start = segmentStart(backup.firstSegment, segmentBytes);
    if (start > end) end = start;
    while (segments.has(nameAt(history, end, segmentBytes))) end += BigInt(segmentBytes);
    const isSound = end >= backup.endLsn && !lostFiles.has(backup.label);
    if (isSound && open?.end === end) continue;
    if (open !== null) open.until = usableFrom(backup);
    open = isSound ? { first: backup, start, end, until: Number.POSITIVE_INFINITY } : null;
    if (open !== null) runs.push(open);
  }
  return runs;
}

const secondFrom = (ms: number): number => Math.ceil(ms / 1000) * 1000;
const secondBefore = (ms: number): number => secondFrom(ms) - 1000;

/** Oldest first. */
export async function periodsOf(
  stored: Stored,
  spans: readonly TimelineSpan[],
  present: History,
): Promise<readonly RestorablePeriod[]> {
  const periods: RestorablePeriod[] = [];
  for (const span of spans)
    for (const run of runsOf(stored, span.followed))
      periods.push(...(await periodsOfRun(stored, span, run, present)));
  return periods;
}

async function periodsOfRun(
  { segments, segmentBytes, lastCommit }: Stored,
  { followed, ...span }: TimelineSpan,
  run: Run,
  present: History,
): Promise<readonly RestorablePeriod[]> {
  const from = secondFrom(Math.max(span.from, usableFrom(run.first)));
  const latest = secondBefore(Math.min(span.until, run.until));
  if (from > latest) return [];
  const commitBefore = (limit: bigint): Promise<LastCommit> => {
    const names: string[] = [];
    for (let start = run.start; start < limit; start += BigInt(segmentBytes))
      names.push(nameAt(followed, start, segmentBytes));
    return lastCommit(names.reverse(), limit);
  };
  const { at, unreadable } = await commitBefore(run.end);
  if (at === null) return [];
  // Recovery reaches a time only at a later commit.
  const reached = secondBefore(at / 1000);
  const goesOn = [...segments].some((name) => {
    const start = segmentStart(name, segmentBytes);
    return start > run.end && name === nameAt(followed, start, segmentBytes);
  });
  const isCut = run.until <= reached;
  const gap = isCut ? null : (unreadable ?? (goesOn ? nameAt(followed, run.end, segmentBytes) : null));
  const whole: RestorablePeriod = {
    from,
    to: Math.min(latest, reached),
    end: isCut ? 'backup' : gap === null ? 'archive' : 'gap',
    gap,
    timeline: followed.timeline,
    isAbandoned: false,
    backup: run.first.label,
  };
  const fork = partingOf(followed, present)?.end ?? null;
  if (fork === null || fork >= run.end) return whole.from <= whole.to ? [whole] : [];
  const shared = secondBefore(((await commitBefore(fork)).at ?? 0) / 1000);
  const parts: readonly RestorablePeriod[] =
    shared >= whole.to
      ? [whole.end === 'archive' ? { ...whole, end: 'fork' } : whole]
      : [
          { ...whole, to: shared, end: 'fork', gap: null },
          { ...whole, from: Math.max(from, shared + 1000), isAbandoned: true },
        ];
  return parts.filter((one) => one.from <= one.to);
}
