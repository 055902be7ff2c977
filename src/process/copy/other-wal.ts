/**
 * Detects a stopped server whose WAL differs from the master's at a position that their timelines share. This
 * happens when a master was restored from a backup and started. Timeline histories do not show it, so
 * pg_rewind misses it.
 */
import type { Lsn } from '../../core/formats/lsn.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { pageBytes } from '../../postgres/voting/wal-page.js';
import { readBytesAt } from '../bytes-at.js';
import { readControlFile } from '../control-file.js';
import { ownHistory, partingOf, sourceHistory } from './timelines.js';
import { segmentName, writtenSegments } from './wal-files.js';
import { walContents } from './wal-records.js';

const timeoutMs = 10_000;

/** Reads the first file that exists. A promotion gives the segment with the fork a later timeline's name. */
const bytesSql = `select bytes from unnest($1::text[]) as name,
  pg_read_binary_file('pg_wal/' || name, $2, $3, true) as bytes where length(bytes) = $3 limit 1`;

/** Compares the last bytes that should be common. False if either side lacks them or cannot be read. */
export async function hasOtherWal(dataDirectory: string, source: string): Promise<boolean> {
  try {
    const { systemIdentifier, timeline, checkpoint } = readControlFile(dataDirectory);
    const master = await sourceHistory(source);
    const parting = partingOf(ownHistory(dataDirectory, timeline), master);
    if (master.systemIdentifier !== systemIdentifier || parting === null) return false;
    const segments = writtenSegments(dataDirectory).filter((one) => one.timeline === parting.timeline);
    let end: bigint = parting.end ?? master.position;
    if (checkpoint < end) {
      const own = await walContents(segments, parting.timeline, checkpoint as Lsn);
      if (own === null || own.commits === null) return false;
      if (own.to < end) end = own.to;
    }
    // This server is ahead of the master on the master's current timeline. A rejoin must not decide that
    // case.
    if (parting.end === null && end === master.position) return false;
    const segment = segments.find(({ start, bytes }) => start < end && end <= start + BigInt(bytes));
    if (segment === undefined) return false;
    const length = Math.min(pageBytes, Number(end - segment.start));
    const offset = Number(end - segment.start) - length;
    const names = [...master.past, master]
      .filter((one) => one.timeline >= parting.timeline)
      .map((one) => segmentName(one.timeline, segment.start, segment.bytes))
      .reverse();
    const options = { applicationName: 'pgkeeper rejoin', connectTimeoutMs: timeoutMs };
    const { rows } = await withClient(source, options, (client) =>
      queryWithTimeout(client, bytesSql, [names, offset, length], timeoutMs),
    );
    const theirs = (rows[0] as { readonly bytes: Buffer } | undefined)?.bytes;
    return theirs !== undefined && !theirs.equals(readBytesAt(segment.path, offset, length));
  } catch {
    return false;
  }
}
