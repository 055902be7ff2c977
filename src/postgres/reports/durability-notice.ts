/**
 * How commands learn a worker's sync_mode and max_failover_lag, and that the limit blocks its election. The
 * server cannot show a worker's flags, and without a master nothing can be written. So while either setting
 * is in use, the worker keeps a session on the local server and puts these facts into its application_name.
 */
import type pg from 'pg';
import { queryWithDeadline } from '../client/connect.js';
import { KeptSession } from '../client/kept-session.js';
import { isWorkerSql } from '../client/worker-role.js';

export interface Durability {
  readonly syncMode: 'auto' | 'strict';
  readonly maxFailoverLagBytes: number | null;
  /** Set while the limit blocks this node's election. `bytes` is null if the lag is unknown. */
  readonly blockingLag: { readonly bytes: number | null } | null;
}

const everyMs = 500;
const deadlineMs = 3000;
const pattern = '^pgkeeper sync=(auto|strict) lag=(-|[?]|[0-9]+)/(off|[0-9]+)$';

/** Null for the defaults, which need no session. */
export function noticeOf({ syncMode, maxFailoverLagBytes: limit, blockingLag }: Durability): string | null {
  if (syncMode === 'auto' && limit === null) return null;
  return `pgkeeper sync=${syncMode} lag=${blockingLag === null ? '-' : (blockingLag.bytes ?? '?')}/${limit ?? 'off'}`;
}

/** Selects that application_name, or null. It takes the newest session, because a broken one may linger. */
export const durabilityNoticeSql = `(select a.application_name from pg_stat_activity a
    where a.application_name ~ '${pattern}' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

export function durabilityIn(notice: string | null): Durability | null {
  const [, syncMode, lag, limit] = new RegExp(pattern).exec(notice ?? '') ?? [];
  if (syncMode !== 'auto' && syncMode !== 'strict') return null;
  return {
    syncMode,
    maxFailoverLagBytes: limit === 'off' ? null : Number(limit),
    blockingLag: lag === '-' ? null : { bytes: lag === '?' ? null : Number(lag) },
  };
}

export class DurabilityNotice {
  readonly #read: () => Durability & { readonly ownConninfo: string };
  readonly #session = new KeptSession('pgkeeper');
  #timer: NodeJS.Timeout | null = null;
  #shown: { readonly client: pg.Client; readonly notice: string } | null = null;

  constructor(read: () => Durability & { readonly ownConninfo: string }) {
    this.#read = read;
  }

  /** Call it again after a change of the settings, because no timer runs with the defaults. */
  start(): void {
    this.#timer ??= setTimeout(() => void this.#show(), everyMs);
  }

  stop(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    this.#session.end();
  }

  async #show(): Promise<void> {
    const now = this.#read();
    const notice = noticeOf(now);
    if (notice !== null)
      await this.#session
        .run(now.ownConninfo, deadlineMs, (client) => this.#rename(client, notice))
        .catch(() => undefined);
    const goesOn = notice !== null && this.#timer !== null;
    this.#timer = null;
    if (goesOn) this.start();
    else this.#session.end();
  }

  async #rename(client: pg.Client, notice: string): Promise<void> {
    if (this.#shown?.client === client && this.#shown.notice === notice) return;
    await queryWithDeadline(client, "select set_config('application_name', $1, false)", [notice], deadlineMs);
    this.#shown = { client, notice };
  }
}
