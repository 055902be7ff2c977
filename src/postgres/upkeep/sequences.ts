/** Moves the registry's sequences past their tables. A restored dump sets them back, even if none of its rows load. */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { upkeepLimitsSql } from './housekeeping.js';

const maxOf = (column: string, ...tables: readonly string[]): string =>
  `greatest(${tables.map((table) => `(select max(${column}) from pgkeeper.${table})`).join(', ')})`;

const maxValues: Readonly<Record<string, string>> = {
  events_id_seq: maxOf('id', 'events'),
  requests_id_seq: maxOf('id', 'requests'),
  lag_samples_id_seq: maxOf('id', 'lag_samples'),
  node_info_seqno_seq: maxOf('seqno', 'node_info', 'witness_info', 'replica_info'),
};

/** The rows are those of the snapshot, and a sequence is read later. So a healthy one is never behind. */
const advanceSql = `select name, setval('pgkeeper.' || name, used) from (${Object.entries(maxValues)
  .map(([name, max]) => `select '${name}', last_value + is_called::int, ${max} from pgkeeper.${name}`)
  .join(' union all ')}) s (name, next, used) where next <= used`;

/** Returns the names of the moved sequences. Needs the objects of 0.3.0 or newer. */
export async function advanceSequences(client: pg.Client, timeoutMs: number): Promise<readonly string[]> {
  const sql = `${upkeepLimitsSql(timeoutMs)}; ${advanceSql}`;
  const results = [await queryWithTimeout(client, sql, [], timeoutMs)].flat();
  return (results.at(-1)?.rows ?? []).map(({ name }) => String(name));
}
