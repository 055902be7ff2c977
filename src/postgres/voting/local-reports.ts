/**
 * Writes a master's reports on a connection of their own. On a saturated disk any write can wait for seconds,
 * even with asynchronous commit. On the session that holds the vote, the renewals would wait behind it.
 */
import type pg from 'pg';
import type { Answer } from '../../core/model/events.js';
import type { ReasonRecord } from '../../core/model/reasons.js';
import { backstopFor, discardClient, openClient } from '../client/connect.js';
import { classifyFailure } from '../client/failure.js';
import { onTimeout } from '../client/timeout.js';
import { writeReport } from './registry-writes.js';
import type { SessionContext } from './session-context.js';
import { renew } from './votes.js';

/** The longest time for connecting, and then for writing. */
const writeTimeoutMs = 30_000;
const busy: Answer = { kind: 'busy' };

/** Null if the server refused the connection. */
type Outcome = Answer | null;

export class LocalReports {
  /** The core sends an event again if its write was slow, although that write may have succeeded since. */
  readonly #written = new WeakSet<ReasonRecord>();
  readonly #warn: (message: string) => void;
  #isWriting = false;
  #lastError: string | undefined;

  constructor(warn: (message: string) => void = () => undefined) {
    this.#warn = warn;
  }

  /**
   * Answers `busy` if the write is slow, and lets it go on. `conninfo` leads to the server and database of
   * `session`. Always runs a statement on `session`, because the core counts every answer as a renewal.
   */
  async send(
    session: SessionContext,
    conninfo: string,
    events: readonly ReasonRecord[],
    state: string,
  ): Promise<Answer> {
    await renew(session);
    // One write at a time, so that an older state never replaces a newer one.
    if (this.#isWriting) return busy;
    const unwritten = events.filter((record) => !this.#written.has(record));
    const waitMs = Math.min(1000, session.leaseTtlMs() / 4);
    const outcome = await within(waitMs, this.#write(session, conninfo, unwritten, state));
    // A server without a free connection must still get the events, which may explain its trouble.
    return outcome ?? writeReport(session, unwritten, state);
  }

  async #write(
    { ownName }: SessionContext,
    conninfo: string,
    events: readonly ReasonRecord[],
    state: string,
  ): Promise<Outcome> {
    this.#isWriting = true;
    let client: pg.Client | null = null;
    let cancel = (): void => undefined;
    try {
      const options = { applicationName: 'pgkeeper report', connectTimeoutMs: writeTimeoutMs };
      const opened = await openClient(conninfo, options);
      client = opened;
      cancel = onTimeout(writeTimeoutMs, () => discardClient(opened));
      await client.query(`set ${backstopFor(writeTimeoutMs)}`);
      const answer = await writeReport({ client, ownName }, events, state, 'local');
      if (answer.kind === 'done') for (const record of events) this.#written.add(record);
      const error = answer.kind === 'busy' ? answer.detail : undefined;
      if (error !== undefined && error !== this.#lastError)
        this.#warn(`events wait, because pgkeeper.events cannot be written: ${error}`);
      this.#lastError = error;
      return answer;
    } catch (error) {
      return client === null && classifyFailure(error).kind !== 'timeout' ? null : busy;
    } finally {
      cancel();
      client?.end().catch(() => undefined);
      this.#isWriting = false;
    }
  }
}

function within(ms: number, write: Promise<Outcome>): Promise<Outcome> {
  return new Promise((resolve) => {
    const cancel = onTimeout(ms, () => resolve(busy));
    void write.then(resolve).finally(cancel);
  });
}
