/**
 * Does a stopped server have other WAL than the master at a position that both have, by their timelines? A master
 * that was restored from a backup and started does. Timeline histories do not show it, so pg_rewind does not see it.
 */
import type { Lsn } from '../../core/formats/lsn.js';
import { queryWithDeadline, withClient } from '../../postgres/connect.js';
import { bytesAt } from '../bytes-at.js';
import { readControlFile } from '../control-file.js';
import { ownHistory, partingOf, sourceHistory } from './timelines.js';
import { pageBytes, segmentName, writtenSegments } from './wal-files.js';
import { walContents } from './wal-records.js';

const boundMs = 10_000;

/** The first of the files that exists. After a promotion, the segment with the fork has the name of a later timeline. */
const bytesSql = `select bytes from unnest($1::text[]) as name,
  pg_read_binary_file('pg_wal/' || name, $2, $3, true) as bytes where length(bytes) = $3 limit 1`;

/** Compares the last bytes that should be common. False where either side no longer has them, or they cannot be read. */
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
    // It is ahead of the master on the master's own timeline. That is not for a rejoin to decide.
    if (parting.end === null && end === master.position) return false;
    const segment = segments.find(({ start, bytes }) => start < end && end <= start + BigInt(bytes));
    if (segment === undefined) return false;
    const length = Math.min(pageBytes, Number(end - segment.start));
    const offset = Number(end - segment.start) - length;
    const names = [...master.past, master]
      .filter((one) => one.timeline >= parting.timeline)
      .map((one) => segmentName(one.timeline, segment.start, segment.bytes))
      .reverse();
    const options = { applicationName: 'pgkeeper rejoin', connectTimeoutMs: boundMs };
    const { rows } = await withClient(source, options, (client) =>
      queryWithDeadline(client, bytesSql, [names, offset, length], boundMs),
    );
    const theirs = (rows[0] as { readonly bytes: Buffer } | undefined)?.bytes;
    return theirs !== undefined && !theirs.equals(bytesAt(segment.path, offset, length));
  } catch {
    return false;
  }
}
