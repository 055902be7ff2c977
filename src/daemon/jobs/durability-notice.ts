/** Keeps the session that shows sync_mode and max_failover_lag (postgres/reports/durability-notice.ts). */
import type pg from 'pg';
import type { Next } from '../../jobs/scheduler.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { type Durability, formatDurabilityNotice } from '../../postgres/reports/durability-notice.js';

const timeoutMs = 3000;

export class DurabilityNotice {
  readonly #read: () => Durability & { readonly ownConninfo: string };
  readonly #session = new KeptSession('pgkeeper');
  #shown: { readonly client: pg.Client; readonly notice: string } | null = null;

  constructor(read: () => Durability & { readonly ownConninfo: string }) {
    this.#read = read;
  }

  /** Sleeps with the defaults. Resume it after a change of the settings. */
  async run(): Promise<Next> {
    const now = this.#read();
    const notice = formatDurabilityNotice(now);
    if (notice === null) {
      this.stop();
      return 'asleep';
    }
    await this.#session
      .run(now.ownConninfo, timeoutMs, (client) => this.#rename(client, notice))
      .catch(() => undefined);
    return 'idle';
  }

  stop(): void {
    this.#session.end();
  }

  async #rename(client: pg.Client, notice: string): Promise<void> {
    if (this.#shown?.client === client && this.#shown.notice === notice) return;
    await queryWithTimeout(client, "select set_config('application_name', $1, false)", [notice], timeoutMs);
    this.#shown = { client, notice };
  }
}
