/**
 * Publishes the settings of a worker that other nodes and commands need. The server cannot show values from
 * flags, the environment or --config. So the worker puts them into the application_name of a session on the
 * local server, where they disappear when the worker does.
 */
import { type CoreSettings, type Quorum, quorums } from '../../core/model/types.js';
import { isWorkerSql } from '../client/worker-role.js';

export type ShownSettings = Pick<
  CoreSettings,
  'keepaliveTimeMs' | 'keepaliveCount' | 'leaseTtlMs' | 'priority' | 'quorum' | 'fencingWaitMs'
>;

/**
 * application_name holds 63 bytes. Durations of weeks do not fit, and readers then use the server's settings.
 */
export function formatShownSettings(settings: ShownSettings): string {
  const { keepaliveTimeMs, keepaliveCount, leaseTtlMs, priority, quorum, fencingWaitMs } = settings;
  const waits = fencingWaitMs === undefined ? '' : ` waits=${fencingWaitMs / 1000}`;
  return `pgkeeper T=${keepaliveTimeMs}x${keepaliveCount} lease=${leaseTtlMs} priority=${priority} ${quorum}${waits}`;
}

const pattern = `pgkeeper T=([0-9.]+)x([0-9]+) lease=([0-9.]+) priority=([0-9]+) (${quorums.join('|')})(?: waits=([0-9]+))?`;

/** Selects that application_name, or null. It takes the newest session, because a broken one may linger. */
export const shownNameSql = `(select a.application_name from pg_stat_activity a
    where a.application_name ~ '^${pattern}$' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

export function parseShownSettings(applicationName: string | null): ShownSettings | null {
  const [, time, count, lease, priority, quorum, waits] =
    new RegExp(`^${pattern}$`).exec(applicationName ?? '') ?? [];
  if (quorum === undefined) return null;
  return {
    keepaliveTimeMs: Number(time),
    keepaliveCount: Number(count),
    leaseTtlMs: Number(lease),
    priority: Number(priority),
    quorum: quorum as Quorum,
    ...(waits !== undefined && { fencingWaitMs: 1000 * Number(waits) }),
  };
}
