/** Decides when the master's worker samples the standbys' lag, and logs each kind of failure once. */
import type pg from 'pg';
import type { Logger } from '../../logging.js';
import { maintainLagHistory } from '../../postgres/upkeep/lag-history.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';

/** How often old samples are deleted while sampling is off. */
const deleteOnlyMs = 60_000;
/** The delay when the session is in use. */
const retryMs = 200;
const deadlineMs = 3000;

export interface LagSamplerOptions {
  readonly settings: () => Pick<Settings, 'lagHistoryIntervalMs' | 'lagHistoryRetentionMs'>;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
  /** Is this node the master, with no switchover under way? */
  readonly mayWrite: () => boolean;
  /** Runs `work` in a session on the local server. Returns null if that session is in use. */
  readonly withSession: (work: (client: pg.Client) => Promise<void>) => Promise<void> | null;
}

export class LagSampler {
  readonly #options: LagSamplerOptions;
  #timer: NodeJS.Timeout | undefined;
  #intervalMs: number | null = null;
  /** The failure that was logged last, or '' after a success. */
  #failure = '';

  constructor(options: LagSamplerOptions) {
    this.#options = options;
  }

  /** Starts the timer, or restarts it if the interval has changed. */
  configure(): void {
    const intervalMs = this.#options.settings().lagHistoryIntervalMs || deleteOnlyMs;
    if (intervalMs === this.#intervalMs) return;
    this.#intervalMs = intervalMs;
    this.#schedule(intervalMs);
  }

  stop(): void {
    this.#intervalMs = null;
    clearTimeout(this.#timer);
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#tick(), delayMs);
  }

  #tick(): void {
    if (this.#intervalMs === null) return;
    this.#schedule(this.#intervalMs);
    const { mayWrite, withSession } = this.#options;
    if (mayWrite() && withSession((client) => this.#sample(client)) === null) this.#schedule(retryMs);
  }

  async #sample(client: pg.Client): Promise<void> {
    const { settings, logger, mayWrite } = this.#options;
    // Connecting may have taken a while.
    if (!mayWrite()) return;
    const { lagHistoryIntervalMs, lagHistoryRetentionMs: retentionMs } = settings();
    const records = lagHistoryIntervalMs > 0;
    const failure = await maintainLagHistory(client, { records, retentionMs, deadlineMs }).then(
      (unavailable) => unavailable?.message ?? '',
      messageOf,
    );
    // A switchover closes the session, which is no failure.
    if (!records || !mayWrite() || failure === this.#failure) return;
    this.#failure = failure;
    if (failure === '') logger.info("recording the standbys' lag again");
    else logger.warn(`not recording the standbys' lag (failover is not affected): ${failure}`);
  }
}
