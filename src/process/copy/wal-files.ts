/** WAL as files: the names of segments, and which segments of pg_wal hold what. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Lsn } from '../../core/formats/lsn.js';
import { hex8, parseHistory } from '../../core/formats/timeline-history.js';
import { formatOfPage, pageBytes, pageHeader } from '../../postgres/voting/wal-page.js';
import { readBytesAt } from '../bytes-at.js';
import { readDataMajor } from '../data-version.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';

export interface Segment {
  readonly name: string;
  readonly path: string;
  readonly timeline: number;
  readonly start: Lsn;
  readonly bytes: number;
  /** The major version of the server that wrote it. */
  readonly major: number;
}

export function segmentStart(name: string, segmentBytes: number): Lsn {
  const [high, low] = [BigInt(`0x${name.slice(8, 16)}`), BigInt(`0x${name.slice(16, 24)}`)];
  return ((high << 32n) + low * BigInt(segmentBytes)) as Lsn;
}

/** The name of the segment that contains `position`. */
export function segmentName(timeline: number, position: bigint, segmentBytes: number): string {
  const low = (position & 0xffff_ffffn) / BigInt(segmentBytes);
  return hex8(timeline) + hex8(Number(position >> 32n)) + hex8(Number(low));
}

/** The segments that hold WAL, by timeline and position. Preallocated and recycled segments are left out. Throws UnknownFormat. */
export function writtenSegments(dataDirectory: string): readonly Segment[] {
  const folder = join(dataDirectory, 'pg_wal');
  const major = readDataMajor(dataDirectory);
  return readdirSync(folder)
    .filter((name) => /^[0-9A-F]{24}(\.partial)?$/.test(name))
    .sort()
    .flatMap((name) => {
      const path = join(folder, name);
      const bytes = statSync(path).size;
      if (bytes < pageBytes) return [];
      const timeline = Number.parseInt(name.slice(0, 8), 16);
      const segment = { name, path, timeline, start: segmentStart(name, bytes), bytes, major };
      return isWrittenAt(segment, 0) ? [segment] : [];
    });
}

/**
 * The first missing segment that recovery from `from` needs. Null if none is missing up to the last one. For
 * the segment in which a timeline ends, recovery needs the next timeline's copy.
 */
export function missingFrom(dataDirectory: string, from: Lsn): Lsn | null {
  const segments = writtenSegments(dataDirectory);
  const last = segments.reduce<Segment | null>(
    (max, each) => (max === null || each.start > max.start ? each : max),
    null,
  );
  if (last === null) return from;
  const bytes = BigInt(last.bytes);
  const { timeline } = segments.at(-1) ?? last;
  const newestTimelineAt = new Map<bigint, number>(segments.map((each) => [each.start, each.timeline]));
  const past = parseHistory(readFileOrEmpty(join(dataDirectory, 'pg_wal', `${hex8(timeline)}.history`)));
  for (let start = from - (from % bytes); start <= last.start; start += bytes) {
    const needed = past.find(({ end }) => end >= start + bytes)?.timeline ?? timeline;
    if ((newestTimelineAt.get(start) ?? 0) < needed) return start as Lsn;
  }
  return null;
}

function isWrittenAt({ path, start, major }: Segment, offset: number): boolean {
  return (
    formatOfPage(readBytesAt(path, offset, pageHeader.shortBytes), start + BigInt(offset), major) !== null
  );
}

/** Start of the last written page: the end of WAL is within the page that begins there. */
export function lastPage(segment: Segment): Lsn {
  let last = 0;
  for (let offset = 0; offset < segment.bytes; offset += pageBytes) {
    if (!isWrittenAt(segment, offset)) break;
    last = offset;
  }
  return (segment.start + BigInt(last)) as Lsn;
}

export function historyFiles(dataDirectory: string, timelines: ReadonlySet<number>): readonly string[] {
  return [...timelines]
    .filter((timeline) => timeline > 1)
    .map((timeline) => join(dataDirectory, 'pg_wal', `${hex8(timeline)}.history`))
    .filter((path) => existsSync(path));
}
