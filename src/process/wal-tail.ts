/** Reads from the local standby's files whether its WAL ends within a record. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Lsn } from '../core/formats/lsn.js';
import { hex8 } from '../core/formats/timeline-history.js';
import { UnknownFormat } from '../core/formats/unknown-format.js';
import { formatOfPage, pageHeader } from '../postgres/voting/wal-page.js';
import { examineTail } from '../postgres/voting/wal-tail.js';
import { readBytesAt } from './bytes-at.js';
import { segmentStart } from './copy/wal-files.js';
import { readDataMajor } from './data-version.js';

/** Longer than the default wal_retrieve_retry_interval, after which the startup process reads pg_wal again. */
const restMs = 6000;

export interface Tail {
  readonly timeline: number;
  /** End of the last record replayed. */
  readonly replayed: Lsn;
  /** The end of the WAL on disk. */
  readonly received: Lsn;
  /** The startup process waits for more WAL. */
  readonly waitsForWal?: boolean;
}

export class WalTail {
  readonly #dataDirectory: string;
  /** The segment size. It is cached because it never changes, and an election asks every few milliseconds. */
  #fileBytes: bigint | null = null;
  readonly #now: () => number;
  /** Since when the startup process has waited at these positions. */
  #rest: { readonly positions: string; readonly since: number } | null = null;

  constructor(dataDirectory: string, now: () => number = () => performance.now()) {
    this.#dataDirectory = dataDirectory;
    this.#now = now;
  }

  /** True if no whole record is left to replay. False if the files do not show that. */
  endsWithinRecord(tail: Tail): boolean {
    const { timeline, replayed, received } = tail;
    try {
      this.#fileBytes ??= knownSegmentBytes(this.#dataDirectory);
      const fileBytes = this.#fileBytes;
      if (fileBytes === null) return false;
      const steps = examineTail(replayed, received, fileBytes);
      let step = steps.next();
      while (!step.done)
        step = steps.next(walAt(this.#dataDirectory, timeline, step.value.at, step.value.length, fileBytes));
      return step.value;
    } catch (error) {
      // After any other error, the file was removed or replaced during the read.
      return error instanceof UnknownFormat && this.#hasRested(tail);
    }
  }

  /**
   * For WAL of an unknown format, where no election could end otherwise. A startup process that keeps waiting for
   * more WAL has found no whole record.
   */
  #hasRested({ timeline, replayed, received, waitsForWal }: Tail): boolean {
    if (waitsForWal !== true) return false;
    const positions = [timeline, replayed, received].join();
    if (this.#rest?.positions !== positions) this.#rest = { positions, since: this.#now() };
    return this.#now() - this.#rest.since >= restMs;
  }
}

/** Null if there is no segment. Throws UnknownFormat, because a server writes all its WAL in one format. */
function knownSegmentBytes(dataDirectory: string): bigint | null {
  const folder = join(dataDirectory, 'pg_wal');
  const name = readdirSync(folder)
    .sort()
    .find((candidate) => /^[0-9A-F]{24}$/.test(candidate));
  if (name === undefined) return null;
  const path = join(folder, name);
  const { size } = statSync(path);
  formatOfPage(
    readBytesAt(path, 0, pageHeader.shortBytes),
    segmentStart(name, size),
    readDataMajor(dataDirectory),
  );
  return BigInt(size);
}

/**
 * Reads from the newest timeline that has this segment, whose older part is a copy of the previous timeline.
 * Null if there is no such file.
 */
function walAt(
  dataDirectory: string,
  timeline: number,
  at: bigint,
  length: number,
  fileBytes: bigint,
): Buffer | null {
  const perId = 0x1_0000_0000n / fileBytes;
  const number = at / fileBytes;
  const place = hex8(Number(number / perId)) + hex8(Number(number % perId));
  for (let each = timeline; each > 0; each -= 1) {
    const path = join(dataDirectory, 'pg_wal', hex8(each) + place);
    if (existsSync(path)) return readBytesAt(path, Number(at % fileBytes), length);
  }
  return null;
}
