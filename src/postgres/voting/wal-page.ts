/** The record boundaries within one page of WAL. */
import { type WalFormat, walFormatOf } from '../../core/formats/postgres-versions.js';
import { UnknownFormat } from '../../core/formats/unknown-format.js';

export const pageBytes = 8192;

/** XLogPageHeaderData. The first page of a segment has the long header. */
export const pageHeader = { flagsAt: 2, addressAt: 8, remainingAt: 16, shortBytes: 24, longBytes: 40 };
export const pageFlags = { continuesRecord: 1, longHeader: 2 };
/** XLogRecord. */
export const recordHeader = { previousAt: 8, infoAt: 16, managerAt: 17, checksumAt: 20, bytes: 24 };
/**
 * The records of RM_XLOG_ID that can come first after recovery: CHECKPOINT_SHUTDOWN, PARAMETER_CHANGE,
 * FPW_CHANGE, END_OF_RECOVERY and OVERWRITE_CONTRECORD.
 */
const afterRecovery: readonly number[] = [0x00, 0x60, 0x80, 0x90, 0xd0];

export interface RecordHeader {
  /** The position of the record before this one. */
  readonly previous: bigint;
  /** A server writes such a record first when it leaves recovery. */
  readonly mayEndRecovery: boolean;
}

/** The first byte of XLOG_PAGE_MAGIC in every version. */
const magicFamily = 0xd1;

/**
 * The format of a page that a server of version `major` has written at `address`. Null for the unused rest of a
 * segment after a WAL switch, and for what is left in a recycled segment. Throws UnknownFormat.
 */
export function formatOfPage(page: Buffer, address: bigint, major: number): WalFormat | null {
  const magic = page.readUInt16LE(0);
  const isInPlace = magic !== 0 && page.readBigUInt64LE(pageHeader.addressAt) === address;
  const format = walFormatOf(magic, major);
  // An unknown format may have its address elsewhere, and must not pass for an unused page.
  if (format === null && (isInPlace || magic >> 8 === magicFamily))
    throw new UnknownFormat('the WAL', `0x${magic.toString(16).toUpperCase()}`);
  return isInPlace ? format : null;
}

export function continuesRecord(page: Buffer): boolean {
  return hasFlag(page, pageFlags.continuesRecord);
}

/** True if the server's recovery ended within the record that should continue on this page. */
export function abandonsRecord(page: Buffer, format: WalFormat): boolean {
  return hasFlag(page, format.overwritesRecord);
}

function hasFlag(page: Buffer, flag: number): boolean {
  return (page.readUInt16LE(pageHeader.flagsAt) & flag) !== 0;
}

/**
 * The offset of the record that contains the byte at `offset`. It is -1 for a record that began on an earlier
 * page, and null if no record contains that byte.
 */
export function recordAround(page: Buffer, offset: number): number | null {
  const first = hasFlag(page, pageFlags.longHeader) ? pageHeader.longBytes : pageHeader.shortBytes;
  if (offset < first) return null;
  let start = first + (continuesRecord(page) ? aligned(page.readUInt32LE(pageHeader.remainingAt)) : 0);
  if (offset < start) return -1;
  while (start < pageBytes) {
    const length = page.readUInt32LE(start);
    if (length < recordHeader.bytes) return null;
    if (offset < start + aligned(length)) return start;
    start += aligned(length);
  }
  return null;
}

/** Null if this page does not hold a whole record header at `start`. */
export function recordAt(page: Buffer, start: number): RecordHeader | null {
  if (start < 0 || start + recordHeader.bytes > pageBytes) return null;
  if (page.readUInt32LE(start) < recordHeader.bytes) return null;
  const operation = page.readUInt8(start + recordHeader.infoAt) & 0xf0;
  return {
    previous: page.readBigUInt64LE(start + recordHeader.previousAt),
    mayEndRecovery: page.readUInt8(start + recordHeader.managerAt) === 0 && afterRecovery.includes(operation),
  };
}

function aligned(length: number): number {
  return Math.ceil(length / 8) * 8;
}
