/** Adds up the waits of many runs by cause, and prints the largest. */
import type { Wait } from '../checks/outages.js';

interface Sum {
  readonly count: number;
  readonly totalMs: number;
  readonly worstMs: number;
  readonly worstSeed: number;
}

export type WaitTally = Map<string, Sum>;

const shownCauses = 10;

export function addWaits(tally: WaitTally, seed: number, waits: readonly Wait[]): void {
  for (const { cause, ms } of waits)
    add(tally, cause, { count: 1, totalMs: ms, worstMs: ms, worstSeed: seed });
}

export function addTally(tally: WaitTally, other: WaitTally): void {
  for (const [cause, sum] of other) add(tally, cause, sum);
}

function add(tally: WaitTally, cause: string, sum: Sum): void {
  const before = tally.get(cause) ?? { ...sum, count: 0, totalMs: 0 };
  const worst = sum.worstMs > before.worstMs ? sum : before;
  tally.set(cause, { ...worst, count: before.count + sum.count, totalMs: before.totalMs + sum.totalMs });
}

export function largestWaits(tally: WaitTally): string {
  const line = (cells: readonly (string | number)[], cause: string) =>
    `${cells.map((cell) => String(cell).padStart(10)).join(' ')}  ${cause}`;
  const sorted = [...tally].sort(([, a], [, b]) => b.totalMs - a.totalMs);
  const allMs = sorted.reduce((ms, [, { totalMs }]) => ms + totalMs, 0);
  return [
    `${(allMs / 1000).toFixed(0)} s without writes while a master could exist. The largest causes:`,
    line(['outages', 'total s', 'worst s', 'its seed'], 'cause'),
    ...sorted
      .slice(0, shownCauses)
      .map(([cause, { count, totalMs, worstMs, worstSeed }]) =>
        line([count, (totalMs / 1000).toFixed(0), (worstMs / 1000).toFixed(1), worstSeed], cause),
      ),
  ].join('\n');
}
