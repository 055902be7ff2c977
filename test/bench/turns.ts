/** The order of the runs. Only one cluster exists at a time, because a neighbour would take processor time. */
import type { Site } from './site.js';

export interface Series {
  readonly name: string;
  readonly runs: number;
  /** Returns the time without writes in ms, and leaves the cluster ready for the next run. */
  readonly measure: () => Promise<number>;
}

/** The times of each series, in the order of the series. */
export type Times = readonly (readonly number[])[];

/** Runs the series of one cluster in turns, so that a change in the machine's speed affects all of them alike. */
export async function inTurns(all: readonly Series[]): Promise<Times> {
  const times = all.map((): number[] => []);
  for (let run = 1; all.some(({ runs }) => run <= runs); run++)
    for (const [i, { name, runs, measure }] of all.entries()) {
      if (run > runs) continue;
      const ms = await measure();
      times[i]?.push(ms);
      process.stderr.write(`${name} ${run}/${runs}: ${ms.toFixed(0)} ms\n`);
    }
  return times;
}

/**
 * Measures half of the base's runs before the case and half after it, so that a steady change in the machine's
 * speed cancels out. Each callback creates its cluster, and this function removes it.
 */
export async function betweenBases<Measured>(
  site: Site,
  baseRuns: number,
  measureBase: (runs: number) => Promise<Times>,
  measureCase: () => Promise<Measured>,
): Promise<{ readonly measured: Measured; readonly bases: Times }> {
  const before = await measureBase(Math.ceil(baseRuns / 2));
  await site.clear();
  const measured = await measureCase();
  await site.clear();
  const after = baseRuns > 1 ? await measureBase(Math.floor(baseRuns / 2)) : [];
  await site.clear();
  return { measured, bases: before.map((times, i) => [...times, ...(after[i] ?? [])]) };
}
