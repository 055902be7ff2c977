/** Reads the local server's figures for the metrics. It has its own session, so that no vote waits for it. */
import type { ServerFigures } from '../../core/model/server-figures.js';
import { queryWithTimeout } from '../client/connect.js';
import { KeptSession } from '../client/kept-session.js';
import { archiveFiguresSql } from './archiver.js';

const timeoutMs = 2000;
/** The session is closed when nobody has scraped for this long. */
const idleMs = 150_000;

/** replay_lag is null for a standby that has caught up with an idle master. */
const figuresSql = `select json_build_object(
  'version', current_setting('server_version_num')::int,
  'pendingRestart', exists (select from pg_settings where pending_restart),
  'replayedAt', case when pg_is_in_recovery() then extract(epoch from pg_last_xact_replay_timestamp()) end,
  'archive', ${archiveFiguresSql},
  'slots', (select coalesce(json_agg(json_build_object('name', slot_name, 'bytes', greatest(0, pg_wal_lsn_diff(
      case when pg_is_in_recovery() then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
        else pg_current_wal_lsn() end, restart_lsn)))), '[]') from pg_replication_slots),
  'replayLags', (select coalesce(json_agg(json_build_object('name', application_name,
      'seconds', coalesce(extract(epoch from replay_lag), 0))), '[]') from pg_stat_replication)) as figures`;

/** The returned function allows one call at a time. It rejects if the server does not answer in time. */
export function serverFiguresReader(conninfo: () => string): () => Promise<ServerFigures> {
  const session = new KeptSession('pgkeeper metrics');
  let idle: NodeJS.Timeout | undefined;
  return () => {
    clearTimeout(idle);
    idle = setTimeout(() => session.end(), idleMs).unref();
    return session.run(conninfo(), timeoutMs, async (client) => {
      const { rows } = await queryWithTimeout(client, figuresSql, [], timeoutMs);
      return (rows[0] as { readonly figures: ServerFigures }).figures;
    });
  };
}
