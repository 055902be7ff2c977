/** PostgreSQL's timeline history files, and the numbers in the names of WAL files. */
import { type Lsn, parseLsn } from './lsn.js';

/** A timeline that has ended, and where. */
export interface PastTimeline {
  readonly timeline: number;
  readonly end: Lsn;
}

/** Lines: number, tab, switch point, tab, reason. */
export function parseHistory(text: string): readonly PastTimeline[] {
  return text.split('\n').flatMap((line) => {
    const [, timeline, end] = /^\s*(\d+)\s+([0-9A-F]+\/[0-9A-F]+)/i.exec(line) ?? [];
    return timeline === undefined || end === undefined
      ? []
      : [{ timeline: Number(timeline), end: parseLsn(end) }];
  });
}

export function hex8(value: number): string {
  return value.toString(16).toUpperCase().padStart(8, '0');
}
