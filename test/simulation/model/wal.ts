/**
 * Write-ahead logs as physical histories. A branch is the WAL that one server wrote during one span as
 * master, and its parent is the branch that it forked from. Two branches can have the same timeline number,
 * and PostgreSQL then cannot tell them apart. A server's position is a pair (branch, end). Positions are
 * plain numbers here, and become an Lsn only for the core.
 */
import type { Registry } from '../../../src/core/model/types.js';

/** The cluster state that one WAL record wrote. */
export interface RowRecord {
  readonly id: number;
  readonly branch: Branch;
  readonly lsn: number;
  readonly row: Registry;
  /** The cluster state that the writer adopted from a witness. Null if its own WAL had the newest one. */
  readonly basis: Registry | null;
  readonly flushedBy: Set<string>;
  established: boolean;
}

export class Branch {
  readonly id: number;
  readonly tli: number;
  readonly parent: Branch | null;
  readonly forkLsn: number;
  readonly writer: string;
  /** The end of all WAL that was ever flushed on this branch. */
  tip: number;
  readonly rows: RowRecord[] = [];
  /** The highest acknowledged commit on this branch. */
  acked = 0;

  constructor(id: number, tli: number, parent: Branch | null, forkLsn: number, writer: string) {
    this.id = id;
    this.tli = tli;
    this.parent = parent;
    this.forkLsn = forkLsn;
    this.writer = writer;
    this.tip = forkLsn;
  }

  toString(): string {
    return `tli ${this.tli} of ${this.writer}`;
  }
}

/** Whether the history of (branch, end) contains the position (other, lsn). */
export function holds(branch: Branch, end: number, other: Branch, lsn: number): boolean {
  let wanted = other;
  while (lsn <= wanted.forkLsn && wanted.parent !== null) wanted = wanted.parent;
  let limit = end;
  for (let at: Branch | null = branch; at !== null; at = at.parent) {
    if (at === wanted) return lsn <= limit;
    limit = Math.min(limit, at.forkLsn);
  }
  return false;
}

/** The branch on which position `lsn` of this history lies. */
export function branchAt(branch: Branch, lsn: number): Branch {
  let at = branch;
  while (lsn <= at.forkLsn && at.parent !== null) at = at.parent;
  return at;
}

/** The position up to which two histories are physically the same. */
export function commonEnd(a: Branch, aEnd: number, b: Branch, bEnd: number): number {
  const ends = new Map<Branch, number>();
  let limit = aEnd;
  for (let at: Branch | null = a; at !== null; at = at.parent) {
    ends.set(at, limit);
    limit = Math.min(limit, at.forkLsn);
  }
  limit = bEnd;
  for (let at: Branch | null = b; at !== null; at = at.parent) {
    const other = ends.get(at);
    if (other !== undefined) return Math.min(other, limit);
    limit = Math.min(limit, at.forkLsn);
  }
  return 0;
}

/** The newest cluster state in a history, up to `end`. */
export function rowAt(branch: Branch, end: number): RowRecord | null {
  let limit = end;
  for (let at: Branch | null = branch; at !== null; at = at.parent) {
    for (let i = at.rows.length - 1; i >= 0; i--) {
      const record = at.rows[i];
      if (record !== undefined && record.lsn <= limit) return record;
    }
    limit = Math.min(limit, at.forkLsn);
  }
  return null;
}

interface TimelineSpan {
  readonly tli: number;
  end: number;
}

/** A history as PostgreSQL knows it: timeline numbers and switch points, oldest first. */
function timelinesOf(branch: Branch, end: number): readonly TimelineSpan[] {
  const spans: TimelineSpan[] = [];
  let limit = end;
  for (let at: Branch | null = branch; at !== null; at = at.parent) {
    if (spans[0]?.tli !== at.tli) spans.unshift({ tli: at.tli, end: limit });
    limit = Math.min(limit, at.forkLsn);
  }
  return spans;
}

/** Where two histories fork according to their timeline numbers. pg_rewind and walsenders go by this. */
export function commonEndByNumbers(a: Branch, aEnd: number, b: Branch, bEnd: number): number {
  const ours = timelinesOf(a, aEnd);
  const theirs = timelinesOf(b, bEnd);
  let common = 0;
  for (let i = 0; i < ours.length && i < theirs.length; i++) {
    const one = ours[i] as TimelineSpan;
    const two = theirs[i] as TimelineSpan;
    if (one.tli !== two.tli) break;
    common = Math.min(one.end, two.end);
    if (one.end !== two.end) break;
  }
  return common;
}

/**
 * Where timeline `tli` ends in this history, by timeline numbers. Null if the history does not contain it.
 */
export function endOfTimeline(branch: Branch, end: number, tli: number): number | null {
  return timelinesOf(branch, end).find((span) => span.tli === tli)?.end ?? null;
}

export function rowName(row: Registry): string {
  return `(epoch ${row.epoch}, version ${row.version})`;
}
