/**
 * Plans what one server gives up when the disk of pg_wal runs short of room.
 *
 * PostgreSQL removes WAL from the oldest end only. So the slots are given up oldest first, and only those that are
 * older than everything else that holds WAL.
 */
import type { Lsn } from '../formats/lsn.js';

/** What the worker may give up: a copy of a user's slot, an absent node's slot, or the slot of a running copy. */
export type Expendable = 'user-copy' | 'logical-copy' | 'absent-node' | 'running-copy';

/** Something that keeps the WAL from `from` on. */
export interface WalHolder {
  readonly kind: Expendable | 'slot' | 'archive' | 'wal_keep_size' | 'replay';
  /** The slot's name, or ''. */
  readonly name: string;
  readonly from: Lsn;
}

export interface ExpendableHolder extends WalHolder {
  readonly kind: Expendable;
}

export interface WalDisk {
  /** The free space, and the recycled segments that wait to be written. */
  readonly freeBytes: number;
  /** The start of the oldest segment. */
  readonly oldest: Lsn;
  /** The end of the WAL. */
  readonly position: Lsn;
  readonly segmentBytes: number;
  /** How fast the free space has been shrinking. */
  readonly bytesPerSecond: number;
}

export interface SpacePlan {
  readonly giveUp: readonly ExpendableHolder[];
  /** A checkpoint would remove a worthwhile amount of WAL, once `giveUp` is gone. */
  readonly canFree: boolean;
  /** The oldest holder that stays, if it holds a worthwhile amount. */
  readonly obstacle: WalHolder | null;
}

/** Among slots at the same position, they go in this order. */
const expendables: readonly string[] = ['user-copy', 'logical-copy', 'absent-node', 'running-copy'];

const minReserveBytes = 2 ** 30;
/** Only a checkpoint removes WAL, and on a large server it takes about this long. */
const checkpointSeconds = 60;

/** The rate at which the disk fills is averaged over this time, so that one large file does not count as a fast writer. */
export const rateWindowMs = 10_000;

/** In bytes a second, from the free space at several moments of that time, oldest first. */
export function fillRate(free: readonly number[]): number {
  return ((Math.max(0, ...free) - (free.at(-1) ?? 0)) * 1000) / rateWindowMs;
}

/** With this much room, a disk of any size has enough. */
export function ampleBytes(bytesPerSecond: number): number {
  return Math.max(minReserveBytes, checkpointSeconds * bytesPerSecond);
}

/** The most WAL that the disk could hold. */
export function capacityOf({ freeBytes, position, oldest }: WalDisk): number {
  return freeBytes + Number(position - oldest);
}

/** The room that the worker keeps free. On a small disk, the WAL may still use half of its capacity. */
function reserveOf(disk: WalDisk): number {
  return Math.min(ampleBytes(disk.bytesPerSecond), capacityOf(disk) / 2);
}

export function isShortOfSpace(disk: WalDisk): boolean {
  return disk.freeBytes < reserveOf(disk);
}

/** Less WAL than this is worth neither a slot nor a checkpoint. */
export function worthwhileBytes(disk: WalDisk): number {
  return Math.max(2 * disk.segmentBytes, Math.min(reserveOf(disk), minReserveBytes) / 4);
}

export function planWalRelease(disk: WalDisk, holders: readonly WalHolder[]): SpacePlan {
  if (!isShortOfSpace(disk)) return { giveUp: [], canFree: false, obstacle: null };
  const worthwhile = worthwhileBytes(disk);
  const offsetOf = (lsn: Lsn): number => Math.max(0, Number(lsn - disk.oldest));
  const sorted = [...holders].sort(
    (a, b) =>
      offsetOf(a.from) - offsetOf(b.from) || expendables.indexOf(a.kind) - expendables.indexOf(b.kind),
  );
  const floor = offsetOf(sorted.find((one) => !isExpendable(one))?.from ?? disk.position);
  const wanted = reserveOf(disk) - disk.freeBytes + worthwhile;
  const giveUp = sorted
    .filter(isExpendable)
    .filter(({ from }) => offsetOf(from) < wanted && floor - offsetOf(from) >= worthwhile);
  const stays = sorted.find((one) => !giveUp.some((gone) => gone === one));
  const from = stays?.from ?? disk.position;
  const obstacle = sorted.find((one) => !isExpendable(one) && disk.position - one.from >= worthwhile) ?? null;
  return { giveUp, canFree: offsetOf(from) >= worthwhile || giveUp.length > 0, obstacle };
}

function isExpendable(holder: WalHolder): holder is ExpendableHolder {
  return expendables.includes(holder.kind);
}
