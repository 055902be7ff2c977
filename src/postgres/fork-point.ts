/** Where a standby that was promoted by hand left its master's timeline, read from its timeline history file. */
import { parseLsn } from '../core/formats/lsn.js';
import { isManualPromotion } from '../core/history/ranking.js';
import type { Observation } from '../core/model/types.js';

type Query = (sql: string, values: unknown[]) => Promise<{ readonly rows: readonly unknown[] }>;

const historySql = `select encode(pg_read_binary_file($1, 0, 1048576, true), 'escape') as history`;
const insufficientPrivilege = '42501';

/** Adds `forkedAt` for a server that was promoted by hand. Runs no statement for any other server. */
export async function withForkPoint(query: Query, observation: Observation): Promise<Observation> {
  if (!isManualPromotion(observation)) return observation;
  const path = `pg_wal/${observation.timeline.toString(16).toUpperCase().padStart(8, '0')}.history`;
  const { rows } = await query(historySql, [path]).catch((error: unknown) => {
    if ((error as { code?: string }).code !== insufficientPrivilege) throw error;
    return { rows: [] };
  });
  const history = (rows[0] as { history: string | null } | undefined)?.history ?? '';
  const parent = observation.registry?.promotions.at(-1)?.timeline;
  const position = new RegExp(`^${parent}\\s+([0-9A-F]{1,8}/[0-9A-F]{1,8})\\s`, 'm').exec(history)?.[1];
  return position === undefined ? observation : { ...observation, forkedAt: parseLsn(position) };
}
