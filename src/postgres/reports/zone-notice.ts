/**
 * How commands learn a worker's zone_mode. While a node has a zone or the mode is strict, the worker keeps a session of
 * this name on the local server.
 */
import { isWorkerSql } from '../client/worker-role.js';

export type ZoneMode = 'auto' | 'strict';

export function formatZoneNotice(mode: ZoneMode, hasZones: boolean): string | null {
  return hasZones || mode === 'strict' ? `pgkeeper zones=${mode}` : null;
}

/** Selects that mode, or null. It takes the newest session, because a broken one may linger. */
export const zoneModeSql = `(select split_part(a.application_name, '=', 2) from pg_stat_activity a
    where a.application_name in ('pgkeeper zones=auto', 'pgkeeper zones=strict') and ${isWorkerSql}
    order by a.backend_start desc limit 1)`;
