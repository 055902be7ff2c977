/** Facts about a server that no decision needs, so the worker's polls leave them out. */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';

/** The keys are those of Patroni's `GET /patroni`. */
export interface ServerDetails {
  readonly server_version: number;
  readonly pending_restart: boolean;
  readonly replayed_at: Date | null;
  /** Rows of pg_stat_replication. Null if there is none. */
  readonly replication: readonly object[] | null;
}

const detailsSql = `select current_setting('server_version_num')::int as server_version,
  exists (select from pg_settings where pending_restart) as pending_restart,
  pg_last_xact_replay_timestamp() as replayed_at,
  (select json_agg(r order by application_name) from (select usename, application_name, client_addr, state,
    sync_state, sync_priority from pg_stat_replication) r) as replication`;

export async function readServerDetails(client: pg.Client, timeoutMs: number): Promise<ServerDetails> {
  return (await queryWithTimeout(client, detailsSql, [], timeoutMs)).rows[0] as ServerDetails;
}
