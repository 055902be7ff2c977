/** Runs independent cases a few at a time, because a cluster uses CPU time for as long as a test keeps it. */

/** More commands at once would take the CPU from the servers and workers. */
const width = 3;

/** For cases that change nothing. Waits for the running cases before it throws the first failure. */
export async function sideBySide<T>(cases: readonly T[], run: (one: T) => Promise<void>): Promise<void> {
  const left = [...cases];
  const runRest = async (): Promise<void> => {
    for (let one = left.shift(); one !== undefined; one = left.shift()) await run(one);
  };
  for (const result of await Promise.allSettled(Array.from({ length: width }, runRest)))
    if (result.status === 'rejected') throw result.reason;
}
