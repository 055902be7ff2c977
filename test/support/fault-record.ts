/** The measurements of one fault case. docs/internals/faults.md is generated from these records. */
import { appendFileSync } from 'node:fs';
import type { ReasonCode } from '../../src/core/model/reasons.js';
import { type Acknowledged, overlapOf } from '../../src/testbed/writer.js';
import { pgkeeper } from './command-line.js';
import { parsed } from './outcomes.js';

export interface FaultRecord {
  readonly cluster: ClusterFacts;
  readonly suite: string;
  readonly name: string;
  /** Null if the case did not run. `events` then gives the reason. */
  readonly measured: Measured | Omit<Measured, 'overlapMs'> | null;
  readonly events: string;
  /** The individual events, for investigating an unexpected result. */
  readonly told?: readonly ToldEvent[];
}

export interface ClusterFacts {
  readonly postgres: string;
  readonly node: string;
  readonly failoverTimeMs: number;
  readonly leaseTtlMs: number;
}

export interface Measured {
  readonly sync: boolean;
  readonly acknowledged: number;
  readonly lost: number;
  readonly overlapMs: number;
  /** Longest time without any acknowledged row, from the fault on. */
  readonly silenceMs: number;
  readonly promotions: number;
  readonly prediction: Prediction | null;
  readonly lateRows: LateRows | null;
}

/** The rows that the old master acknowledged after the new master's first, by the kind of commit. */
export interface LateRows {
  /** The same for the case with the commit gate and the case without it. */
  readonly fault: string;
  readonly hasGate: boolean;
  readonly counts: Readonly<Record<string, number>>;
}

/** What `explain` said just before the master crashed, and what happened. Null = nobody. */
export interface Prediction {
  readonly master: string;
  readonly predicted: string | null;
  /** Every node to which `explain` gave a place in the ranking. */
  readonly candidates: readonly string[];
  /** The first node that acknowledged a row after the crash, without the help of an operator. */
  readonly tookOver: string | null;
}

/** Appends the record to the file that scripts/faults.mjs names. Does nothing in other runs. */
export function keepRecord(record: FaultRecord): void {
  const path = process.env['PGKEEPER_FAULT_RECORDS'];
  if (path !== undefined) appendFileSync(path, `${JSON.stringify(record)}\n`);
}

/** The longest gap between `since` and `until` in which no client received an acknowledgement. */
export function longestSilence(all: readonly Acknowledged[], since: number, until: number): number {
  const times = all.map(({ at }) => at).filter((at) => at > since && at < until);
  const marks = [since, ...times.sort((a, b) => a - b), until];
  return Math.max(...marks.slice(1).map((at, i) => at - (marks[i] ?? at)));
}

/** `lost`: the rows that the final master does not have. */
export function overlapSince(all: readonly Acknowledged[], since: number, lost: readonly number[]): number {
  const late = all.filter(({ at }) => at > since);
  return overlapOf(late, new Set(lost));
}

export interface ToldEvent {
  readonly id: number;
  readonly at: string;
  readonly node: string;
  readonly code: ReasonCode;
}

/** The output of `pgkeeper events` on that server, oldest first. */
export async function toldBy(conninfo: string): Promise<readonly ToldEvent[]> {
  return parsed<ToldEvent[]>(await pgkeeper(['events', '--json', '--limit', '600', '-d', conninfo]));
}

/** Codes left out of the summary. Every fault produces many of them, and they explain little. */
const background: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'node-lost',
  'node-back',
  'node-following',
  'next-master',
  'standby-connected',
  'former-master',
  'sync-change',
  'server-back',
  'master-back',
]);

/** Lists each node's codes in order of first occurrence, with a count for repeated ones. */
export function summaryOf(events: readonly ToldEvent[], nameOf: (node: string) => string): string {
  const shown = events
    .filter(({ code }) => !background.has(code))
    .sort((a, b) => a.at.localeCompare(b.at) || a.id - b.id);
  const nodes = new Map<string, Map<string, number>>();
  for (const { node, code } of shown) {
    const codes = nodes.get(node) ?? new Map<string, number>();
    codes.set(code, (codes.get(code) ?? 0) + 1);
    nodes.set(node, codes);
  }
  const partOf = (node: string, codes: ReadonlyMap<string, number>) =>
    `${nameOf(node)}: ${[...codes].map(([code, times]) => (times === 1 ? code : `${code} x${times}`)).join(', ')}`;
  return [...nodes].map(([node, codes]) => partOf(node, codes)).join('; ');
}
