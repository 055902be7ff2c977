/** Where a standby that was promoted by hand left its master's timeline, read from its timeline history file. */
import { hex8, parseHistory } from '../../core/formats/timeline-history.js';
import { isManualPromotion } from '../../core/history/ranking.js';
import type { Observation } from '../../core/model/types.js';

type Query = (sql: string, values: unknown[]) => Promise<{ readonly rows: readonly unknown[] }>;

const historySql = `select encode(pg_read_binary_file($1, 0, 1048576, true), 'escape') as history`;
const insufficientPrivilege = '42501';

/** Adds `forkedAt` for a server that was promoted by hand. Runs no statement for any other server. */
export async function withForkPoint(query: Query, observation: Observation): Promise<Observation> {
  if (!isManualPromotion(observation)) return observation;
  const path = `pg_wal/${hex8(observation.timeline)}.history`;
  const { rows } = await query(historySql, [path]).catch((error: unknown) => {
    if ((error as { code?: string }).code !== insufficientPrivilege) throw error;
    return { rows: [] };
  });
  const history = (rows[0] as { history: string | null } | undefined)?.history ?? '';
  const parent = observation.registry?.promotions.at(-1)?.timeline;
  const forkedAt = parseHistory(history).find(({ timeline }) => timeline === parent)?.end;
  return forkedAt === undefined ? observation : { ...observation, forkedAt };
}
