/** Repeats the work that `pgkeeper run` does beside its worker. A failure is logged, and shown to `status` and `check`. */
import { setTimeout as delay } from 'node:timers/promises';
import { KeptSession } from '../postgres/client/kept-session.js';
import { type RunTopic, runTopics, showUnapplied, unappliedSession } from '../postgres/reports/run-report.js';
import { workerLogin } from '../process/worker-login.js';
import { CommandFailure } from '../terminal/exit-codes.js';
import { maskedMessageOf } from '../text/error-text.js';
import { oneLine } from '../text/one-line.js';
import type { Run } from './context.js';

export interface PeriodicTask {
  readonly topic: RunTopic;
  /** What the operator does about a failure. */
  readonly fix: string;
  /** The pause after a failure, if the usual one is too short. */
  readonly retryMs?: number;
  /** Throws for as long as something is not applied. */
  readonly perform: () => Promise<void>;
}

const watchMs = 2000;

/** A failure with several problems lists them in its hints. */
export function reasonOf(error: unknown): string {
  const listed = error instanceof CommandFailure ? error.hints.filter((hint) => hint.startsWith('- ')) : [];
  return oneLine(maskedMessageOf(listed.length > 0 ? listed.map((one) => one.slice(2)).join('; ') : error));
}

/** Never rejects. */
export async function repeatTask(
  { options, logger }: Run,
  task: PeriodicTask,
  ended: AbortSignal,
): Promise<void> {
  const { topic, fix, retryMs = watchMs } = task;
  const session = new KeptSession(unappliedSession(topic));
  const show = async (reason: string): Promise<void> =>
    session.run(workerLogin(options.dataDirectory), watchMs, (client) =>
      showUnapplied(client, { topic, reason, fix }),
    );
  for (
    let logged = '';
    !ended.aborted;
    await delay(logged === '' ? watchMs : retryMs, null, { ref: false })
  ) {
    const reason = await task.perform().then(() => '', reasonOf);
    if (ended.aborted) break;
    if (reason !== '' && reason !== logged)
      logger.warn(`this node has not applied ${runTopics[topic]}: ${reason}; ${fix}`);
    logged = reason;
    if (reason === '') session.end();
    else await show(reason).catch(() => undefined);
  }
  session.end();
}
