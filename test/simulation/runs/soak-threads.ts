/**
 * Runs many seeds in threads. Each of n threads takes every n-th seed, and the main thread adds up the
 * results.
 */
import { randomInt } from 'node:crypto';
import { type MessagePort, Worker as Thread } from 'node:worker_threads';
import { prepare, replayLine, type Variant } from '../mutations/variant.js';
import { run } from './run.js';
import { addTally, addWaits, largestWaits, type WaitTally } from './wait-tally.js';

export interface SoakOptions {
  readonly script: URL;
  readonly jobs: number;
  /** How many seeds to run. If null, `minutes` limits the run. */
  readonly seeds: number | null;
  readonly minutes: number;
  readonly from: number | null;
  readonly variant: Variant;
}

interface ThreadTask {
  readonly first: number;
  readonly step: number;
  readonly last: number;
  readonly untilMs: number;
  readonly variant: Variant;
}

/** What a thread has done since its last report. */
interface Progress {
  readonly runs: number;
  readonly simulatedMs: number;
  readonly faults: number;
  readonly faultsAtRest: number;
  readonly failures: readonly string[];
  readonly waits: WaitTally;
}

/** The minimum interval between the reports of a thread. */
const reportMs = 500;
const totalsEveryMs = 60_000;
/** Most objects of a run are short-lived, so a large young generation saves copying. */
const youngMb = 64;

/** Returns how many seeds had a violation. */
export async function soak(options: SoakOptions): Promise<number> {
  const from = options.from ?? randomInt(1_000_000, 1_000_000_000);
  console.log(`starting at seed ${from}`);
  const began = performance.now();
  const total = { runs: 0, simulatedMs: 0, faults: 0, faultsAtRest: 0, failures: 0 };
  const waits: WaitTally = new Map();
  const report = () => console.log(totals(total, performance.now() - began));
  const timer = setInterval(report, totalsEveryMs);
  const threads = Array.from({ length: options.jobs }, (_, i) => {
    const workerData: ThreadTask = {
      first: from + i,
      step: options.jobs,
      last: options.seeds === null ? Number.POSITIVE_INFINITY : from + options.seeds - 1,
      untilMs: options.seeds === null ? Date.now() + options.minutes * 60_000 : Number.POSITIVE_INFINITY,
      variant: options.variant,
    };
    const thread = new Thread(options.script, {
      workerData,
      resourceLimits: { maxYoungGenerationSizeMb: youngMb },
    });
    thread.on('message', (progress: Progress) => {
      total.runs += progress.runs;
      total.simulatedMs += progress.simulatedMs;
      total.faults += progress.faults;
      total.faultsAtRest += progress.faultsAtRest;
      total.failures += progress.failures.length;
      addTally(waits, progress.waits);
      for (const line of progress.failures) console.log(line);
    });
    return new Promise<void>((resolve, reject) => {
      thread.once('error', reject);
      thread.once('exit', () => resolve());
    });
  });
  try {
    await Promise.all(threads);
  } finally {
    clearInterval(timer);
  }
  console.log(largestWaits(waits));
  report();
  return total.failures;
}

function totals(
  total: { runs: number; simulatedMs: number; faults: number; faultsAtRest: number; failures: number },
  ms: number,
): string {
  const perMinute = (count: number) => ((count * 60_000) / ms).toFixed(0);
  const hours = total.simulatedMs / 3_600_000;
  return (
    `${total.runs} seeds, ${total.failures} with a violation, ${hours.toFixed(0)} cluster-hours, ${total.faults} faults (${total.faultsAtRest} at rest); ` +
    `per minute: ${perMinute(total.runs)} seeds, ${perMinute(hours)} cluster-hours, ${perMinute(total.faults)} faults`
  );
}

/** The body of a thread. */
export async function soakThread(port: MessagePort | null, task: ThreadTask): Promise<void> {
  const prepared = await prepare(task.variant);
  const nothing = () => ({
    runs: 0,
    simulatedMs: 0,
    faults: 0,
    faultsAtRest: 0,
    failures: [] as string[],
    waits: new Map() as WaitTally,
  });
  let since = nothing();
  let reportedAt = performance.now();
  const report = () => {
    port?.postMessage(since satisfies Progress);
    since = nothing();
    reportedAt = performance.now();
  };
  for (let seed = task.first; seed <= task.last && Date.now() < task.untilMs; seed += task.step) {
    const { simulatedMs, faults, violations, cluster } = run({
      ...prepared.optionsOf(seed),
      stopAtFirst: true,
    });
    since.runs += 1;
    since.simulatedMs += simulatedMs;
    since.faults += faults.length;
    since.faultsAtRest += cluster.faultsAtRest;
    addWaits(since.waits, seed, cluster.outages.waits);
    const [first] = violations;
    if (first !== undefined)
      since.failures.push(
        `seed ${seed}: ${first.rule} at ${Math.round(first.at)} ms: ${first.what}\n  ${replayLine(seed, task.variant)}`,
      );
    if (performance.now() - reportedAt > reportMs) report();
    // Let the pending promises of this run's workers settle. Until then, they keep the whole run in memory.
    await null;
  }
  report();
}
