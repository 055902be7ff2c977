/** While a master's archiving with pgBackRest fails or hangs, finds out why (failure-cause.ts). */
import type { ArchiveCause } from '../../postgres/reports/archive-report.js';
import type { LocalArchiver } from '../../postgres/upkeep/archiver.js';
import { findFailureCause } from '../../process/archive/failure-cause.js';
import { readArchiveStatus } from '../../process/archive/unarchived-timelines.js';
import { segmentName } from '../../process/copy/wal-files.js';

const everyMs = 30_000;
/** The cause should be known when the finding begins, which is after a minute. */
const stallMs = 20_000;

export class ArchiveProbe {
  readonly #onChange: () => void;
  #cause: ArchiveCause | null = null;
  #running: AbortController | null = null;
  #probeAt = 0;
  /** The archiver's state at the last look, and since when it has had work in that state. */
  #seen = { state: '', busySince: Number.POSITIVE_INFINITY };

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  get cause(): ArchiveCause | null {
    return this.#cause;
  }

  interrupt(): void {
    this.#running?.abort();
  }

  reset(): void {
    this.interrupt();
    [this.#cause, this.#probeAt] = [null, 0];
  }

  /** Does not wait for the probe. */
  async review(dataDirectory: string, call: string, local: LocalArchiver): Promise<void> {
    const { timeline, failsOn, flushed, segmentBytes } = local;
    if (timeline === null) return;
    const state = [local.command, local.archived].join();
    if (state !== this.#seen.state) {
      this.reset();
      this.#seen = { state, busySince: Number.POSITIVE_INFINITY };
    }
    const lastWhole = segmentName(timeline, flushed - BigInt(segmentBytes), segmentBytes);
    if ((await readArchiveStatus(dataDirectory, lastWhole)) === 'ready')
      this.#seen.busySince = Math.min(this.#seen.busySince, performance.now());
    if (failsOn === null && performance.now() < this.#seen.busySince + stallMs) return;
    if (this.#running !== null || performance.now() < this.#probeAt) return;
    this.#running = new AbortController();
    const { signal } = this.#running;
    void findFailureCause({ ...local, dataDirectory, call, timeline, signal })
      // The finding then refers to the server's log.
      .catch(() => null)
      .then((cause) => {
        this.#running = null;
        if (signal.aborted) return;
        [this.#cause, this.#probeAt] = [cause, performance.now() + everyMs];
        this.#onChange();
      });
  }
}
