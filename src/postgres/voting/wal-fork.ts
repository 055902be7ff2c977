/**
 * Finds out whether a master has the WAL that a standby of its timeline has replayed. If it does not, one of
 * the two left recovery without a new timeline: the master after a restore, or the standby without
 * standby.signal. The first records that differ show which.
 */
import type { WalVerdict } from '../../core/model/types.js';
import {
  abandonsRecord,
  continuesRecord,
  formatOfPage,
  pageBytes,
  recordAround,
  recordAt,
} from './wal-page.js';

/** The page at an address. Null if the server does not have that segment. */
export type PageReader = (address: bigint) => Promise<Buffer | null>;

export interface WalPair {
  readonly master: PageReader;
  readonly standby: PageReader;
  /** The major version of both servers. */
  readonly major: number;
  readonly segmentBytes: bigint;
  /** The end of the last record that the standby has replayed. The master has flushed at least as much. */
  readonly end: bigint;
  /** The standby's latest checkpoint, if that is a shutdown checkpoint. */
  readonly shutdownAt: bigint | null;
}

interface Pages {
  readonly address: bigint;
  readonly master: Buffer;
  readonly standby: Buffer;
  /** The first byte before the standby's end in which the pages differ; -1 = none. */
  readonly differsAt: number;
}

/** 'unused': both servers have switched to the next segment, where the standby has nothing yet. */
type Found = Pages | 'missing' | 'unused';

const page = BigInt(pageBytes);

/** Reads one page of each server if they agree. Otherwise the reads are logarithmic in the distance to the fork. */
export async function evaluateWal(pair: WalPair): Promise<WalVerdict> {
  const last = (pair.end - 1n) / page;
  let high = { number: last, found: await pagesAt(pair, last * page) };
  if (!isPastFork(high.found)) return isOverwritten(pair, high.found) ? 'overwritten' : 'same';
  let low: { number: bigint; found: Found } | null = null;
  for (let step = 1n; low === null || high.number - low.number > 1n; step *= 2n) {
    const number: bigint = low === null ? high.number - step : (low.number + high.number) / 2n;
    const found: Found = number < 0n ? 'missing' : await pagesAt(pair, number * page);
    if (isPastFork(found)) high = { number, found };
    else low = { number, found };
  }
  return typeof high.found === 'string' ? 'same' : evaluateFork(pair, high.found, low.found !== 'missing');
}

function isPastFork(found: Found): boolean {
  return typeof found === 'string' ? found === 'unused' : found.differsAt >= 0;
}

/** Skips the rest of a segment that both servers have left unused. */
async function pagesAt(pair: WalPair, address: bigint): Promise<Found> {
  if (address >= pair.end) return 'unused';
  const [master, standby] = await Promise.all([pair.master(address), pair.standby(address)]);
  if (master === null || standby === null) return 'missing';
  const formats = [master, standby].map((one) => formatOfPage(one, address, pair.major));
  if (formats.every((format) => format === null)) {
    const offset = address % pair.segmentBytes;
    return offset === 0n ? 'missing' : pagesAt(pair, address - offset + pair.segmentBytes);
  }
  const replayed = standby.subarray(0, Math.min(pageBytes, Number(pair.end - address)));
  return { address, master, standby, differsAt: replayed.findIndex((byte, at) => byte !== master[at]) };
}

/**
 * A WAL receiver rewrites the standby's last segment from its start (P47), so the bytes may agree although the
 * standby has replayed others. Its replay then ends in the middle of one of the master's records.
 */
function isOverwritten({ end }: WalPair, found: Found): boolean {
  if (typeof found === 'string') return false;
  const offset = Number(end - found.address);
  if (offset === pageBytes) return false;
  const start = recordAround(found.master, offset);
  return start !== null && start !== offset;
}

/** `followsCommon`: both servers have the WAL before this page, and it is the same. */
function evaluateFork(pair: WalPair, pages: Pages, followsCommon: boolean): WalVerdict {
  const { address, master, standby, differsAt } = pages;
  const format = formatOfPage(master, address, pair.major);
  if (format === null || formatOfPage(standby, address, pair.major) === null) return 'same';
  if (followsCommon && abandonsRecord(master, format) && continuesRecord(standby)) return 'restored';
  const start = recordAround(master, differsAt);
  if (start === null) return 'differs';
  const [ofMaster, ofStandby] = [recordAt(master, start), recordAt(standby, start)];
  // Records with different predecessors are past the fork, which is in WAL that is gone.
  if (ofMaster === null || ofMaster.previous !== ofStandby?.previous) return 'differs';
  if (ofStandby.mayEndRecovery) return 'differs';
  if (ofMaster.mayEndRecovery) return 'restored';
  // Neither has recovered here, so both began as the same cleanly stopped server. A copy that ran as a master
  // had to be stopped before it became a standby.
  const wasStopped = pair.shutdownAt !== null && pair.shutdownAt > address + BigInt(start);
  return wasStopped ? 'differs' : 'cold-copy';
}
