/**
 * Checks that a recovery has ended where it should. PostgreSQL takes every failure of restore_command, and every
 * record that it cannot read, for the end of the archive.
 *
 * No exit code means "no such file" for all tools: it is 1 for pgBackRest, Barman and cp, 74 for WAL-G, and 2 for a
 * redirection of dash. So the command is asked for a file that cannot exist, and each failure is compared with that.
 */

import { readFile } from 'node:fs/promises';
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import { hex8, parseHistory } from '../../core/formats/timeline-history.js';
import type { ArchivedTimeline } from '../../process/archive/archive-contents.js';
import type { Branch } from '../../process/archive/choose-timeline.js';
import { type History, partingOf } from '../../process/copy/timelines.js';
import { segmentName, segmentStart } from '../../process/copy/wal-files.js';
import { walContents } from '../../process/copy/wal-records.js';
import { describeFetch, type Fetch, isSegment } from './fetch-log.js';
import { isChatter } from './warnings.js';

export interface RecoveryEnd {
  readonly fetches: ReadonlyMap<string, Fetch>;
  /** The last lines of the server's log. */
  readonly log: readonly string[];
  readonly hasTarget: boolean;
  /** The history that recovery was to follow. */
  readonly history: History;
  /** The archive alone has decided the timeline, and recovery was to reach the present. */
  readonly wantsLatest: boolean;
  /** As in `Following`. */
  readonly unreachable?: readonly ArchivedTimeline[];
  /** As in `Following`. They reveal a gap of any length, which `distances` can miss. */
  readonly lastSegments: readonly Lsn[];
  readonly newTimeline: number;
  readonly start: Lsn;
  readonly end: Lsn;
  readonly segmentBytes: number;
  readonly major: number;
  /** Runs restore_command once more. `inspect` gets the path of a delivered file. */
  readonly fetch: (name: string, inspect?: (path: string) => Promise<void>) => Promise<Fetch>;
}

export interface Verdict {
  /** Evidence that the restored data are not those that were asked for. */
  readonly faults: readonly string[];
  readonly warnings: readonly string[];
}

/** The distances, in segments, at which the archive is searched. restore_command cannot list it. */
const distances = [1, 2, 3, 4, 5, 6, 7, 8, 12, 16, 24, 32, 64, 128, 256, 1024];
const usualStatuses = [1, 74];

const timelineOf = (name: string): number => Number.parseInt(name.slice(0, 8), 16);

export async function evaluateRecoveryEnd(recovery: RecoveryEnd): Promise<Verdict> {
  const verdicts = [
    await failedFetches(recovery),
    abandonedWal(recovery),
    await hiddenTimeline(recovery),
    ...(recovery.hasTarget ? [] : [await laterWal(recovery)]),
  ];
  return {
    faults: verdicts.flatMap((one) => one.faults ?? []),
    warnings: verdicts.flatMap((one) => one.warnings ?? []),
  };
}

/** Times, process ids and file names differ between two runs. They all contain a digit. */
const splitWords = (output: string): readonly string[] =>
  output
    .split('\n')
    .flatMap((line) => (isChatter(line) ? [] : line.split(/\s+/)))
    .filter((word) => /^\D+$/.test(word));

async function failedFetches(recovery: RecoveryEnd): Promise<Partial<Verdict>> {
  const { fetches, history, hasTarget, end, segmentBytes, fetch } = recovery;
  const absent = await fetch(`${hex8(history.timeline)}7FFFFFFF00000000`);
  const all = [...fetches.values()];
  const failed = all.filter(({ status }) => status !== 0);
  const isError = ({ status, hasWritten }: Fetch): boolean => hasWritten || status !== absent.status;
  // Recovery reads ahead of its target.
  const wasNeeded = ({ name }: Fetch): boolean =>
    !hasTarget || !isSegment(name) || segmentStart(name, segmentBytes) < end;
  const known = new Set(splitWords(absent.output));
  const isOdd = (one: Fetch): boolean =>
    isError(one) || splitWords(one.output).some((word) => !known.has(word));
  const errors = failed.filter((one) => isError(one) && wasNeeded(one));
  const faults = errors.map(describeFetch);
  const warnings = failed.filter((one) => isOdd(one) && !errors.includes(one)).map(describeFetch);
  // An archive that is out of reach gives the same answer for every file.
  const delivered = all.findLast(({ name, status }) => status === 0 && isSegment(name));
  if (delivered === undefined) {
    const first = failed.find(({ name }) => isSegment(name)) ?? absent;
    (usualStatuses.includes(first.status) ? warnings : faults).push(
      `the archive has delivered no segment, so only the WAL in the backup was replayed; ${describeFetch(first)}`,
    );
  } else if (!hasTarget) {
    const again = await fetch(delivered.name);
    if (again.status !== 0) faults.push(`the archive has stopped answering: ${describeFetch(again)}`);
  }
  return { faults, warnings };
}

/** Without the new timeline's segment, PostgreSQL reads that of the old one, also beyond the fork. */
function abandonedWal({ fetches, history, end, segmentBytes }: RecoveryEnd): Partial<Verdict> {
  const isDelivered = (name: string): boolean => fetches.get(name)?.status === 0;
  const faults = history.past.flatMap(({ timeline, end: fork }) => {
    const wanted = segmentAt(history, fork, segmentBytes);
    return end > fork && isDelivered(segmentName(timeline, fork, segmentBytes)) && !isDelivered(wanted)
      ? [
          `the archive lacks ${wanted}, so recovery has replayed WAL of timeline ${timeline} that the cluster had abandoned at ${formatLsn(fork)}`,
        ]
      : [];
  });
  return { faults };
}

/** The segment in which a timeline ends is read from the next timeline. */
function segmentAt({ timeline, past }: History, position: bigint, segmentBytes: number): string {
  const size = BigInt(segmentBytes);
  const owner = past.find(({ end }) => end / size > position / size)?.timeline ?? timeline;
  return segmentName(owner, position, segmentBytes);
}

async function firstInArchive(
  { fetch }: Pick<RecoveryEnd, 'fetch'>,
  names: readonly string[],
): Promise<string | null> {
  for (const name of new Set(names)) {
    const { status, hasWritten } = await fetch(name);
    if (status === 0 || hasWritten) return name;
  }
  return null;
}

/** PostgreSQL finds a timeline only by its history file, and stops looking at the first one that is missing. */
async function hiddenTimeline(recovery: RecoveryEnd): Promise<Partial<Verdict>> {
  const { newTimeline, start, end, segmentBytes, wantsLatest, unreachable = [] } = recovery;
  const size = BigInt(segmentBytes);
  const near = distances.filter((_, i) => i < 4 || i % 2 === 1).map((distance) => BigInt(distance) * size);
  const positions = [end, ...near.flatMap((distance) => [end - distance, end + distance])];
  const found = await firstInArchive(recovery, [
    `${hex8(newTimeline + 1)}.history`,
    ...positions.filter((at) => at + size > start).map((at) => segmentName(newTimeline, at, segmentBytes)),
  ]);
  const verdict = (name: string, lacking: number, isFault: boolean): Partial<Verdict> => {
    const text = `the archive has ${name} but no ${hex8(lacking)}.history, so recovery could not follow timeline ${timelineOf(name)}; copy that history file from the pg_wal of a node into the archive`;
    return isFault ? { faults: [text] } : { warnings: [text] };
  };
  if (found !== null) return verdict(found, newTimeline, wantsLatest);
  const listed = unreachable.find(({ isMarked }) => isMarked) ?? unreachable[0];
  if (listed?.last == null) return {};
  const { timeline, last, isMarked } = listed;
  return verdict(segmentName(timeline, last.start, segmentBytes), timeline, wantsLatest && isMarked);
}

/** For an archive that cannot be listed: the earlier timelines that go on after their fork, and all later ones. */
export async function findBranches(recovery: RecoveryEnd): Promise<readonly Branch[]> {
  const { history, newTimeline, start, end, segmentBytes } = recovery;
  const size = BigInt(segmentBytes);
  const branches: Branch[] = [];
  for (const { timeline, end: fork } of history.past.filter((one) => one.end >= start)) {
    const next = segmentName(timeline, fork + size - 1n, segmentBytes);
    if ((await firstInArchive(recovery, [next])) !== null)
      branches.push({ timeline, fork, archivedAt: null, isOwn: false });
  }
  for (let timeline = history.timeline + 1; timeline < newTimeline; timeline++)
    await recovery.fetch(`${hex8(timeline)}.history`, async (path) => {
      const past = parseHistory(await readFile(path, 'utf8'));
      const fork = partingOf(history, { timeline, past })?.end ?? end;
      branches.push({ timeline, fork, archivedAt: null, isOwn: false });
    });
  return branches;
}

/** PostgreSQL's complaints about WAL that was never written, as in the partial segment of Barman or pg_receivewal. */
const unwritten = /got 0$|invalid magic number 0000 |unexpected pageaddr/;
const unreadable =
  /^LOG: {2}(invalid |incorrect |unexpected |record |there is no contrecord|contrecord |out-of-seq|WAL file is)/;

/** True if the segment now has valid records from the end of recovery up to its last page. */
async function hasGrown(
  { fetch, end, segmentBytes: bytes, major }: RecoveryEnd,
  name: string,
): Promise<boolean> {
  const [timeline, start] = [timelineOf(name), segmentStart(name, bytes)];
  let isValid = false;
  await fetch(name, async (path) => {
    const contents = await walContents([{ name, path, timeline, start, bytes, major }], timeline, end).catch(
      () => null,
    );
    isValid = contents?.commits != null;
  });
  return isValid;
}

type Archive = Pick<RecoveryEnd, 'fetches' | 'history' | 'lastSegments' | 'segmentBytes' | 'fetch'>;

/** The start of the last segment that recovery has asked for. */
function lastRequested({ fetches, segmentBytes }: Archive): bigint {
  const [last] = [...fetches.keys()]
    .filter(isSegment)
    .toSorted((a, b) => b.slice(8).localeCompare(a.slice(8)));
  return last === undefined ? 0n : segmentStart(last, segmentBytes);
}

/** The first segment that is found in the archive after the one at `last`. */
function segmentAfter(archive: Archive, last: bigint): Promise<string | null> {
  const { history, lastSegments, segmentBytes } = archive;
  const size = BigInt(segmentBytes);
  return firstInArchive(
    archive,
    [
      ...distances.map((distance) => last + BigInt(distance) * size),
      ...history.past.map((one) => one.end),
      ...lastSegments,
    ]
      .filter((position) => position >= last + size)
      .map((position) => segmentAt(history, position, segmentBytes)),
  );
}

const gapText = (missing: Fetch, later: string): string =>
  `the archive has a gap, and goes on with ${later}: ${describeFetch(missing)}`;

/** For a recovery that has ended before its target. Null if the archive seems to end there. */
export async function findGap(archive: Archive): Promise<string | null> {
  const last = lastRequested(archive);
  const missing = archive.fetches.get(segmentAt(archive.history, last, archive.segmentBytes));
  const later = missing === undefined ? null : await segmentAfter(archive, last);
  if (missing === undefined || later === null) return null;
  return missing.status === 0
    ? `${missing.name} is damaged, and the archive goes on with ${later}`
    : gapText(missing, later);
}

async function laterWal(recovery: RecoveryEnd): Promise<Partial<Verdict>> {
  const { fetches, history, end, segmentBytes, log, fetch } = recovery;
  const [ofEnd, requested] = [end - (end % BigInt(segmentBytes)), lastRequested(recovery)];
  const last = requested > ofEnd ? requested : ofEnd;
  const delivered = [...fetches.values()].find(
    ({ name, status }) => isSegment(name) && segmentStart(name, segmentBytes) === last && status === 0,
  );
  const later = await segmentAfter(recovery, last);
  if (delivered !== undefined) {
    const why = log.findLast((line) => unreadable.test(line))?.replace(/^LOG: +/, '') ?? '';
    const text = `recovery has stopped inside ${delivered.name} (${why || `at ${formatLsn(end)}`})`;
    if (await hasGrown(recovery, delivered.name))
      return { warnings: [`${text}; that segment was partial, and the old cluster has written more since`] };
    if (later !== null)
      return { faults: [`${text}; that segment is damaged, and the archive goes on with ${later}`] };
    if (unwritten.test(why)) return { warnings: [`${text}; that segment is partial or damaged`] };
    return { faults: [`${text}; that segment is damaged`] };
  }
  // A cluster that runs goes on archiving.
  const missing = await fetch(segmentAt(history, last, segmentBytes));
  if (missing.status === 0)
    return {
      warnings: [
        `the archive has ${missing.name} now, which it did not deliver during recovery; either the old cluster still archives, or restore_command has failed for a moment`,
      ],
    };
  return later === null ? {} : { faults: [gapText(missing, later)] };
}
