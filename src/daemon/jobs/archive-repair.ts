/**
 * Lets a master compare pgBackRest's archive with its own history, once for each timeline and each start of the worker.
 * It pushes what a former master has left out, and reports a gap that remains.
 */

import type { Note } from '../../core/model/reasons.js';
import type { Logger } from '../../logging.js';
import type { LocalArchiver } from '../../postgres/upkeep/archiver.js';
import { formatRanges } from '../../process/archive/archive-pending.js';
import { fillGap } from '../../process/archive/fill-gap.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { Repository } from '../../process/archive/repository.js';
import type { History } from '../../process/copy/timelines.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { maskedMessageOf } from '../../text/error-text.js';

const retryMs = { first: 5000, longest: 600_000 };

/** How long a former master that archives is left alone. */
const yieldMs = 60_000;

export interface RepairTask {
  readonly dataDirectory: string;
  /** A result of `pgBackRestCallOf`. */
  readonly call: string;
  readonly local: LocalArchiver;
  readonly history: History;
  /** This worker has seen its server become master. */
  readonly isNewMaster: boolean;
}

export class ArchiveRepair {
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #note: (note: Note) => void;
  #doneFor: number | null = null;
  #running: AbortController | null = null;
  #retryAt = 0;
  #retryMs = retryMs.first;
  #hasReported = false;

  constructor(options: { readonly logger: Pick<Logger, 'warn'>; readonly note: (note: Note) => void }) {
    this.#logger = options.logger;
    this.#note = options.note;
  }

  isDone(timeline: number): boolean {
    return timeline === 1 || timeline === this.#doneFor;
  }

  interrupt(): void {
    this.#running?.abort();
  }

  /** Returns at once. It does nothing while a run or the pause after a failure lasts. */
  start(task: RepairTask): void {
    if (this.#running !== null || performance.now() < this.#retryAt) return;
    const running = new AbortController();
    this.#running = running;
    void this.#run(task, running.signal)
      .catch((error: unknown) => running.signal.aborted || this.#onFailure(task, maskedMessageOf(error)))
      .finally(() => {
        this.#running = null;
      });
  }

  async #run(
    { dataDirectory, call, local, history, isNewMaster }: RepairTask,
    signal: AbortSignal,
  ): Promise<void> {
    const environment = await postmasterEnvironment(dataDirectory);
    const repository = new Repository(call, dataDirectory, { environment, signal });
    const writer = new Repository(pgBackRestCallOf(local.command, true) ?? call, dataDirectory, {
      environment,
      signal,
    });
    const outcome = await fillGap({ ...local, dataDirectory, repository, writer, history });
    if (outcome === null) {
      this.#retryAt = performance.now() + yieldMs;
      return;
    }
    const { pushed, missing, hasLaterBackup } = outcome;
    const segmentsOf = (names: readonly string[]): string => formatRanges(names, local.segmentBytes);
    if (pushed.length > 0)
      this.#note({ code: 'wal-archived', details: { count: pushed.length, segments: segmentsOf(pushed) } });
    if (missing.length > 0 && (isNewMaster || !hasLaterBackup)) {
      const why = 'a former master has not archived them, and this master does not have them any more';
      this.#note({ code: 'archive-gap', details: { segments: segmentsOf(missing), why } });
    }
    [this.#doneFor, this.#retryMs, this.#hasReported] = [history.timeline, retryMs.first, false];
  }

  #onFailure({ history, isNewMaster }: RepairTask, why: string): void {
    this.#retryAt = performance.now() + this.#retryMs;
    this.#retryMs = Math.min(retryMs.longest, 2 * this.#retryMs);
    const segments = `the last WAL before timeline ${history.timeline}`;
    if (isNewMaster && !this.#hasReported) this.#note({ code: 'archive-gap', details: { segments, why } });
    else this.#logger.warn(`could not check that the archive has ${segments}: ${why}`);
    this.#hasReported = true;
  }
}
