/** What a command says about the warming of a switchover's target. */
import type pg from 'pg';
import { sqlStateOf } from '../../postgres/client/failure.js';
import { readWarming } from '../../postgres/reports/warming-report.js';
import { formatBytes } from '../../text/bytes.js';

const everyMs = 1000;

export class WarmingLines {
  readonly #tell: (line: string) => void;
  #toldAt = -Infinity;
  #isOver = false;

  constructor(tell: (line: string) => void) {
    this.#tell = tell;
  }

  /** Tells the progress once a second, and the outcome once. `client` is a session on the master. */
  async poll(client: pg.Client, request: number, target: string, timeoutMs: number): Promise<void> {
    if (this.#isOver) return;
    try {
      const { progress, outcome } = await readWarming(client, request, timeoutMs);
      this.#isOver = outcome !== null;
      if (outcome !== null) return this.#tell(outcome);
      if (progress === null || performance.now() - this.#toldAt < everyMs) return;
      this.#toldAt = performance.now();
      const { doneBytes, totalBytes } = progress;
      const amount = `${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}`;
      this.#tell(`warming ${target}: ${totalBytes === 0 ? "listing the master's buffers" : amount}`);
    } catch (error) {
      // A role may request a switchover without the right to read the events. A lost session is opened again.
      this.#isOver = sqlStateOf(error) === '42501';
    }
  }
}
