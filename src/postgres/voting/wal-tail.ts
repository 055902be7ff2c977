/**
 * Examines a standby's WAL between its replayed and received positions. That range holds either whole records,
 * or the start of one record whose rest never arrived.
 *
 * A busy master sends whole pages, so the WAL of a dead master's standby usually ends within a record. The
 * standby then waits forever to replay it.
 */
import { continuesRecord, pageBytes, pageHeader, recordHeader } from './wal-page.js';

const pageSize = BigInt(pageBytes);
const shortHeaderBytes = BigInt(pageHeader.shortBytes);
const longHeaderBytes = BigInt(pageHeader.longBytes);
/** XLogRecordMaxSize */
const longestRecordBytes = 1020 * 1024 * 1024;

/** Yields the bytes that it needs, and takes them or null. Returns true if they show that no whole record is left. */
export function* examineTail(
  replayed: bigint,
  received: bigint,
  fileBytes: bigint,
): Generator<{ readonly at: bigint; readonly length: number }, boolean, Buffer | null> {
  const begin = replayed + headerBytes(replayed, fileBytes);
  if (begin + 4n > received) return true;
  const length = (yield { at: begin, length: 4 })?.readUInt32LE(0) ?? 0;
  if (length < recordHeader.bytes || length > longestRecordBytes) return false;
  const { end, page, left } = extentOf(begin, BigInt(length), received, fileBytes);
  return end > received && (page === null || goesOn(yield { at: page, length: pageHeader.shortBytes }, left));
}

function headerBytes(at: bigint, fileBytes: bigint): bigint {
  if (at % pageSize !== 0n) return 0n;
  return at % fileBytes === 0n ? longHeaderBytes : shortHeaderBytes;
}

interface Extent {
  readonly end: bigint;
  /** The last continuation page whose header has arrived, or null. `left` is the record's remainder there. */
  readonly page: bigint | null;
  readonly left: bigint;
}

/** Finds where a record ends, allowing for the header of each page on which it continues. */
function extentOf(begin: bigint, length: bigint, received: bigint, fileBytes: bigint): Extent {
  let at = begin;
  let left = length;
  let last: Pick<Extent, 'page' | 'left'> = { page: null, left };
  for (;;) {
    const space = pageSize - (at % pageSize);
    if (left <= space) return { end: at + left, ...last };
    left -= space;
    at += space;
    if (at + shortHeaderBytes <= received) last = { page: at, left };
    at += headerBytes(at, fileBytes);
  }
}

/**
 * Does this page continue the record? A server that crashed within a record overwrites its rest with new
 * records, from the next page on. Then there is more to replay.
 */
function goesOn(header: Buffer | null, left: bigint): boolean {
  if (header === null) return false;
  return continuesRecord(header) && BigInt(header.readUInt32LE(pageHeader.remainingAt)) === left;
}
