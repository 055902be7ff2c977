/**
 * What other nodes and commands must know of a worker's settings, whatever place it has them from: its server knows nothing of flags,
 * the environment and --config. The worker shows them as the name of a session that it keeps on its own server, so they go with it.
 */
import type { CoreSettings } from '../core/model/types.js';
import { isWorkerSql } from './worker-role.js';

export type ShownSettings = Pick<
  CoreSettings,
  'keepaliveTimeMs' | 'keepaliveCount' | 'leaseTtlMs' | 'priority' | 'quorum'
>;

/** At most 63 bytes count. Times of weeks do not fit, and then the server's own settings are gone by. */
export function nameThatShows(settings: ShownSettings): string {
  const { keepaliveTimeMs, keepaliveCount, leaseTtlMs, priority, quorum } = settings;
  return `pgkeeper T=${keepaliveTimeMs}x${keepaliveCount} lease=${leaseTtlMs} priority=${priority} ${quorum}`;
}

const pattern = 'pgkeeper T=([0-9.]+)x([0-9]+) lease=([0-9.]+) priority=([0-9]+) (auto|strict)';

/** The name of that session, null where there is none; the newest, since one that broke may linger. */
export const shownNameSql = `(select a.application_name from pg_stat_activity a
    where a.application_name ~ '^${pattern}$' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

export function shownSettingsOf(applicationName: string | null): ShownSettings | null {
  const [, time, count, lease, priority, quorum] =
    new RegExp(`^${pattern}$`).exec(applicationName ?? '') ?? [];
  if (quorum !== 'auto' && quorum !== 'strict') return null;
  return {
    keepaliveTimeMs: Number(time),
    keepaliveCount: Number(count),
    leaseTtlMs: Number(lease),
    priority: Number(priority),
    quorum,
  };
}
