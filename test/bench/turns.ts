/** Runs several measurements in turns, so that a change in the machine's speed affects all of them alike. */

export interface Series {
  readonly name: string;
  readonly runs: number;
  /** Returns the time without writes in ms, and leaves the cluster ready for the next run. */
  readonly measure: () => Promise<number>;
}

/** Returns the times of each series, in the order of `all`. */
export async function inTurns(all: readonly Series[]): Promise<readonly (readonly number[])[]> {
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
