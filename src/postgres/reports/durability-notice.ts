/**
 * How commands learn a worker's sync_mode and max_failover_lag, and that the limit blocks its election. The
 * server cannot show a worker's flags, and without a master nothing can be written. So while either setting
 * is in use, the worker keeps a session on the local server and puts these facts into its application_name.
 */
import { isWorkerSql } from '../client/worker-role.js';

export interface Durability {
  readonly syncMode: 'auto' | 'strict';
  readonly maxFailoverLagBytes: number | null;
  /** Set while the limit blocks this node's election. `bytes` is null if the lag is unknown. */
  readonly blockingLag: { readonly bytes: number | null } | null;
}

const pattern = '^pgkeeper sync=(auto|strict) lag=(-|[?]|[0-9]+)/(off|[0-9]+)$';

/** Null for the defaults, which need no session. */
export function formatDurabilityNotice({
  syncMode,
  maxFailoverLagBytes: limit,
  blockingLag,
}: Durability): string | null {
  if (syncMode === 'auto' && limit === null) return null;
  return `pgkeeper sync=${syncMode} lag=${blockingLag === null ? '-' : (blockingLag.bytes ?? '?')}/${limit ?? 'off'}`;
}

/** Selects that application_name, or null. It takes the newest session, because a broken one may linger. */
export const durabilityNoticeSql = `(select a.application_name from pg_stat_activity a
    where a.application_name ~ '${pattern}' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

export function parseDurability(notice: string | null): Durability | null {
  const [, syncMode, lag, limit] = new RegExp(pattern).exec(notice ?? '') ?? [];
  if (syncMode !== 'auto' && syncMode !== 'strict') return null;
  return {
    syncMode,
    maxFailoverLagBytes: limit === 'off' ? null : Number(limit),
    blockingLag: lag === '-' ? null : { bytes: lag === '?' ? null : Number(lag) },
  };
}
