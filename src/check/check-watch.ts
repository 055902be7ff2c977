/**
 * Runs the checks of `pgkeeper check` that no poll makes, and reports the faults among their findings. They run in
 * a process of their own, because they read files and start programs, which must not delay the lease.
 */
import { setPriority } from 'node:os';
import type { Next } from '../jobs/scheduler.js';
import { Sightings } from '../jobs/sightings.js';
import type { Situation } from '../jobs/situation.js';
import type { Logger } from '../logging.js';
import type { CheckResult, FailedCheck, WorkerReport } from '../postgres/reports/worker-report.js';
import { describeFailure, runProgram } from '../process/run-command.js';
import type { WorkerSources } from '../settings/cluster/validate.js';
import { sourcesEnvironment } from '../settings/worker-sources.js';
import { runtimePath } from '../terminal/runtime-path.js';

export const checkEveryMs = 600_000;
export const checkSoonMs = 60_000;
const timeoutMs = 120_000;
const lowestPriority = 19;

export interface CheckWatchOptions {
  readonly nodeName: string;
  readonly sources: WorkerSources;
  readonly situation: () => Situation;
  readonly isStarved: () => boolean;
  /** The time after a change, and between the runs while a fault stands. */
  readonly soonMs: number;
  readonly logger: Pick<Logger, 'warn' | 'debug'>;
  readonly onChange: () => void;
}

export class CheckWatch {
  readonly #options: CheckWatchOptions;
  readonly #faults: Sightings<FailedCheck>;
  #running: AbortController | null = null;
  #isChecked = false;

  constructor(options: CheckWatchOptions) {
    this.#options = options;
    this.#faults = new Sightings(keyOf, options.onChange);
  }

  get report(): Pick<WorkerReport, 'failedChecks' | 'isUnchecked'> {
    const { isMaster } = this.#options.situation();
    return {
      failedChecks: this.#faults.reported.filter(({ isOfHost }) => isOfHost || isMaster),
      isUnchecked: !this.#isChecked,
    };
  }

  /** The delay after a reload or a change of the cluster. The operator who has corrected a fault should see it go. */
  get afterChangeMs(): number {
    return this.#options.soonMs / (this.#faults.reported.length > 0 ? 20 : 1);
  }

  onSituation(before: Situation, now: Situation): void {
    if (!now.isCalm) this.stop();
    if (now.isMaster && !before.isMaster) this.#isChecked = false;
  }

  stop(): void {
    this.#running?.abort();
  }

  async run(): Promise<Next> {
    const { situation, isStarved, soonMs, logger, onChange } = this.#options;
    const { isCalm, isServing, isMaster } = situation();
    const found = isCalm && isServing && !isStarved() ? await this.#check(isMaster) : null;
    if (found === null) return soonMs;
    const [before, wasChecked] = [this.#faults.reported, this.#isChecked];
    this.#faults.take(found);
    for (const { node, text, fix } of this.#faults.reported)
      if (!before.some((one) => one.text === text))
        logger.warn(`check: ${node ?? 'cluster'}: ${text}; ${fix}`);
    this.#isChecked ||= !this.#faults.isUndecided;
    if (this.#isChecked !== wasChecked) onChange();
    return this.#faults.isUndecided ? soonMs / 4 : found.length > 0 ? soonMs : 'idle';
  }

  /** Null if load or a change of the cluster has kept the checks from a result. The last one then stands. */
  async #check(isMaster: boolean): Promise<readonly FailedCheck[] | null> {
    const { nodeName, sources, logger } = this.#options;
    this.#running = new AbortController();
    const { signal } = this.#running;
    const args = [process.argv[1] ?? '', 'check-for-worker', ...(isMaster ? ['--cluster'] : [])];
    const result = await runProgram(runtimePath(), args, {
      timeoutMs,
      signal,
      readsAll: true,
      keepsRoot: true,
      cwd: process.cwd(),
      environment: sourcesEnvironment(sources),
      onSpawn: ({ pid }) => lowerPriority(pid),
      maxCaptured: Infinity,
    });
    if (signal.aborted || result.timedOut) return null;
    const line = /^\{"faults":.*$/m.exec(result.captured)?.[0];
    if (result.ok && line !== undefined) return withStanding(JSON.parse(line), this.#faults.reported);
    const text = `its worker could not run its checks: ${describeFailure('check', result, timeoutMs)}`;
    logger.debug(text);
    return [
      { node: nodeName, topic: 'unverified', text, fix: 'run pgkeeper check on its host', isOfHost: true },
    ];
  }
}

const keyOf = ({ node, topic }: FailedCheck): string => JSON.stringify([node, topic]);

/** A fault does not end because nobody could look for it. */
export function withStanding(
  result: CheckResult | { readonly faults: null },
  reported: readonly FailedCheck[],
): readonly FailedCheck[] | null {
  if (result.faults === null || !result.isPartial) return result.faults;
  const keys = result.faults.map(keyOf);
  return [...result.faults, ...reported.filter((one) => !one.isOfHost && !keys.includes(keyOf(one)))];
}

function lowerPriority(pid: number | undefined): void {
  try {
    if (pid !== undefined) setPriority(pid, lowestPriority);
  } catch {
    // The process has ended already, or the unit forbids that call.
  }
}
