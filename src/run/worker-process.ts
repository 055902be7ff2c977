/** Keeps the worker of `pgkeeper run` running. The guard and the server outlive a worker that dies. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Logger } from '../logging.js';
import { pollUntil } from '../poll-until.js';
import { leaveSignal, workerPid, workerRuns } from '../process/single-worker.js';
import { runtimePath } from '../terminal/runtime-path.js';
import { supervisedVariable } from '../terminal/supervisor.js';

/** A worker that ends sooner has failed at its start, and would fail again at once. */
const shortLifeMs = 1000;
/** Only Linux shows a worker's claim of the data directory. */
const claimTimeoutMs = 10_000;

/** Ends the worker that a killed `pgkeeper run` has left. Its guard waits for the next one. */
export async function endOrphanedWorker(dataDirectory: string): Promise<void> {
  const pid = workerPid(dataDirectory);
  if (pid !== null) process.kill(pid, 'SIGKILL');
  await pollUntil({ everyMs: 20, timeoutMs: 2000 }, async () => !(await workerRuns(dataDirectory)));
}

export class WorkerProcess {
  readonly #dataDirectory: string;
  readonly #variables: NodeJS.ProcessEnv;
  readonly #logger: Logger;
  #child: ChildProcess | null = null;
  #isEnding = false;

  constructor(dataDirectory: string, variables: NodeJS.ProcessEnv, logger: Logger) {
    this.#variables = variables;
    this.#dataDirectory = dataDirectory;
    this.#logger = logger;
  }

  start(): void {
    if (this.#isEnding) return;
    const since = performance.now();
    const args = [process.argv[1] ?? '', 'worker', '-D', this.#dataDirectory];
    // In a group of its own, the worker does not get the Ctrl-C that is meant for this process.
    const child = spawn(runtimePath(), args, {
      stdio: ['ignore', 'inherit', 'inherit'],
      env: { ...process.env, ...this.#variables, [supervisedVariable]: 'on' },
      detached: true,
    });
    const again = (how: string): void => {
      if (this.#child !== child) return;
      this.#child = null;
      if (this.#isEnding) return;
      this.#logger.warn(`the worker has ended (${how}); starting it again`);
      const failsAtStart = child.signalCode === null && performance.now() < since + shortLifeMs;
      setTimeout(() => this.start(), failsAtStart ? shortLifeMs : 0);
    };
    this.#child = child;
    child
      .on('error', (error) => again(error.message))
      .on('exit', (code, signal) => again(signal ?? `exit code ${code}`));
  }

  /** SIGHUP would end a worker that is still loading. It has its handler once it has claimed the data directory. */
  async reload(): Promise<void> {
    const child = this.#child;
    await pollUntil(
      { everyMs: 50, timeoutMs: claimTimeoutMs },
      () => child === null || this.#child !== child || workerRuns(this.#dataDirectory).catch(() => false),
    );
    child?.kill('SIGHUP');
  }

  /** Asks the worker to hand over, to stop its server and to exit. It is killed after `timeoutMs`. */
  async end(timeoutMs: number): Promise<void> {
    this.#isEnding = true;
    const child = this.#child;
    if (child === null || !child.kill(leaveSignal)) return;
    const timer = setTimeout(() => child.kill('SIGKILL'), timeoutMs);
    await once(child, 'exit');
    clearTimeout(timer);
  }
}
