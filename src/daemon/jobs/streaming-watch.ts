/**
 * While the local standby does not stream, finds the error, logs it and shows it to commands. While it
 * streams, this sends no query and keeps no session. No decision depends on it.
 */
import type pg from 'pg';
import { homeOfServer } from '../../cluster/connection/streaming-error.js';
import type { NodeView } from '../../core/node-view.js';
import { queryWithDeadline, withClient } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { readReceiver, tryReceiver } from '../../postgres/client/receiver-trial.js';
import { showStreamingError, streamingErrorSession } from '../../postgres/reports/streaming-error.js';
import { untilTickMs } from '../../process/tick.js';
import { oneLine } from '../../text/one-line.js';

const tickMs = 1000;
const deadlineMs = 3000;
/** A change of the upstream server or of the slot interrupts the stream for less than this. */
const firstTrialTicks = 3;
/** Without contact to the master an election is likely, and the trial waits until it should be over. */
const uncertainTicks = 30;
const retryTicks = 10;
/** A WAL receiver that is refused after its login shows as streaming for a moment. */
const recoveryTicks = 2;

export type WatchedView = Pick<NodeView, 'state' | 'server'>;

/** Decides, once a tick, whether to make a trial or to withdraw the error. */
export class TrialSchedule {
  #failing = 0;
  #streaming = 0;
  #nextTrial = 0;

  next({ state, server }: WatchedView): 'try' | 'wait' | 'withdraw' {
    const isStandby = server?.inRecovery === true && !server.fenced;
    const isBusy = /^(master:.*|standby:electing|rejoining)$/.test(state);
    this.#streaming = server?.walReceiver?.status === 'streaming' ? this.#streaming + 1 : 0;
    if (!isStandby || isBusy || this.#streaming >= recoveryTicks) {
      this.#failing = 0;
      this.#nextTrial = 0;
      return 'withdraw';
    }
    if (this.#streaming > 0) return 'wait';
    this.#failing += 1;
    const isCalm = /^(standby:connected|replica:.*|maintenance)$/.test(state);
    if (this.#failing < Math.max(this.#nextTrial, isCalm ? firstTrialTicks : uncertainTicks)) return 'wait';
    this.#nextTrial = this.#failing + retryTicks;
    return 'try';
  }
}

export interface StreamingWatchOptions {
  readonly view: () => WatchedView;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly warn: (message: string) => void;
}

export class StreamingWatch {
  readonly #options: StreamingWatchOptions;
  #schedule = new TrialSchedule();
  readonly #session = new KeptSession(streamingErrorSession);
  readonly #home: string | undefined;
  #timer: NodeJS.Timeout | null = null;
  #trial: AbortController | null = null;
  #logged: string | null = null;

  constructor(options: StreamingWatchOptions) {
    this.#options = options;
    this.#home = homeOfServer(options.dataDirectory);
  }

  /** Does nothing if the watch runs already. */
  start(): void {
    this.#timer ??= setTimeout(() => this.#tick(), untilTickMs(tickMs));
  }

  stop(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    this.#schedule = new TrialSchedule();
    this.#withdraw();
  }

  /** Ends a running trial at once, for an election or a switchover. */
  interrupt(): void {
    this.#trial?.abort();
  }

  #tick(): void {
    this.#timer = null;
    this.start();
    const action = this.#schedule.next(this.#options.view());
    if (action === 'withdraw') this.#withdraw();
    if (action !== 'try' || this.#trial !== null) return;
    this.#trial = new AbortController();
    void this.#try(this.#trial.signal)
      .catch(() => undefined)
      .finally(() => {
        this.#trial = null;
      });
  }

  #withdraw(): void {
    this.interrupt();
    this.#session.end();
    this.#logged = null;
  }

  async #try(signal: AbortSignal): Promise<void> {
    const { ownConninfo, warn } = this.#options;
    const login = { applicationName: 'pgkeeper trial', connectTimeoutMs: deadlineMs };
    const receiver = await withClient(ownConninfo, login, readReceiver);
    if (receiver === null || signal.aborted) return;
    const found = await tryReceiver(receiver, { home: this.#home, signal });
    if (signal.aborted) return;
    // The standby's own receiver may have taken its slot since the trial began.
    const hasReceiver = async (client: pg.Client): Promise<boolean> =>
      (
        await queryWithDeadline(
          client,
          `select from pg_stat_wal_receiver where status = 'streaming'`,
          [],
          deadlineMs,
        )
      ).rows.length > 0;
    if (
      found === null ||
      (/is active for PID/.test(found) && (await withClient(ownConninfo, login, hasReceiver)))
    )
      return this.#session.end();
    const error = oneLine(found);
    if (error !== this.#logged) warn(`this standby does not stream: ${error}`);
    this.#logged = error;
    await this.#session.run(ownConninfo, deadlineMs, (client) => showStreamingError(client, error));
    if (signal.aborted) this.#session.end();
  }
}
