/**
 * Refuses to start a worker under a wrong node name. A cloned host keeps the original's node_name, and each
 * of the two servers would count its own vote as that node's. The check runs when a worker starts, against
 * the address in the registry.
 */
import type pg from 'pg';
import { queryWithDeadline, withClient } from '../../postgres/client/connect.js';
import { wholeConninfo } from '../../postgres/client/node-address.js';
import { isWorkerSql } from '../../postgres/client/worker-role.js';
import type { LoadedSettings } from '../../settings/load.js';
import type { Settings } from '../../settings/settings.js';
import { describeTarget } from '../connection/session.js';
import { howToSee, isSeen, whyUnseen } from '../connection/unseen-server.js';
import { CommandFailure, exitCodes } from '../terminal/exit-codes.js';

const boundMs = 2000;

/** Identifies a server by its start time and port, and tells whether it uses the node name $1. */
const identitySql = `select extract(epoch from pg_postmaster_start_time())::text || ' ' || current_setting('port') as server,
  coalesce(current_setting('pg_keeper.node_name', true) = $1, false) or exists (select from pg_stat_activity a
    where a.application_name like 'pgk %' and ${isWorkerSql}
      and left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || $1, 63) = a.application_name) as goes_by_it`;

interface Identity {
  readonly server: string;
  readonly goes_by_it: boolean;
}

/** Null if the server does not answer or the query fails. */
async function asked<T>(conninfo: string, poll: (client: pg.Client) => Promise<T>): Promise<T | null> {
  try {
    return await withClient(
      conninfo,
      {
        applicationName: 'pgkeeper settings',
        connectTimeoutMs: boundMs,
      },
      async (client) => {
        return await poll(client);
      },
    );
  } catch {
    return null;
  }
}

async function identityOf(client: pg.Client, name: string): Promise<Identity | null> {
  const { rows } = await queryWithDeadline(client, identitySql, [name], boundMs);
  return (rows[0] as Identity | undefined) ?? null;
}

/**
 * Finds the registered master, if this server accepts writes. A worker started there under a wrong name would
 * find itself unregistered, and leave the master unmanaged. Returns no row on a standby, or if the registry
 * was restored from a dump.
 */
const strangerSql = `select c.master from pgkeeper.cluster_state c
  where not pg_is_in_recovery() and c.master is not null
    and c.system_identifier = (select p.system_identifier::text from pg_control_system() p)`;

type Place =
  | { readonly kind: 'registered'; readonly conninfo: string; readonly identity: Identity | null }
  | { readonly kind: 'stranger'; readonly master: string | null };

async function placeOf(client: pg.Client, name: string): Promise<Place> {
  // The replicas are read from cluster_state, because older SQL objects have no replica_info.
  const sql = `select conninfo from pgkeeper.node_info where name = $1
    union all select r ->> 'conninfo' from pgkeeper.cluster_state c, jsonb_path_query(c.nodes, '$[*].replicas[*]') r
      where r ->> 'name' = $1`;
  const { rows } = await queryWithDeadline(client, sql, [name], boundMs);
  const row = rows[0] as { readonly conninfo: string } | undefined;
  if (row !== undefined)
    return { kind: 'registered', conninfo: row.conninfo, identity: await identityOf(client, name) };
  const found = await queryWithDeadline(client, strangerSql, [], boundMs);
  return {
    kind: 'stranger',
    master: (found.rows[0] as { readonly master: string } | undefined)?.master ?? null,
  };
}

/**
 * Throws if this worker could not kill the local server, or has a wrong node name. The local queries share
 * one session to save time: while a master's worker restarts, the guard's deadline keeps running.
 */
export async function refuseWrongPlace(loaded: LoadedSettings, settings: Settings): Promise<void> {
  if (loaded.server.kind !== 'asked') return;
  const { nodeName, dataDirectory } = settings;
  const own = await asked(loaded.ownConninfo, async (client) => ({
    isSeen: await isSeen(client, dataDirectory ?? ''),
    place: await placeOf(client, nodeName).catch(() => null),
  }));
  if (own?.isSeen === false) throw new CommandFailure(exitCodes.refused, whyUnseen, [howToSee]);
  const place = own?.place;
  if (place?.kind === 'stranger' && place.master !== null) throw strangerRefusal(nodeName, place.master);
  if (place?.kind === 'registered' && place.identity !== null)
    await refuseDuplicateName(nodeName, wholeConninfo(place.conninfo), place.identity);
}

/** For a writable server whose cluster has no node of this name. */
function strangerRefusal(nodeName: string, master: string): CommandFailure {
  return new CommandFailure(
    exitCodes.refused,
    `no node is called ${nodeName}, and this server takes writes in a cluster whose master is ${master}`,
    [
      `Is this ${master}? Then its worker must use that name: set pg_keeper.node_name (or --node-name, PGKEEPER_NODE_NAME) to ${master}.`,
      'Was this node removed? Then its server needs no worker.',
    ],
  );
}

/**
 * Throws if another server answers at the registered address and uses this name. An unreachable server is no
 * obstacle, because the local one may be its replacement.
 */
async function refuseDuplicateName(nodeName: string, conninfo: string, own: Identity): Promise<void> {
  const there = await asked(conninfo, (client) => identityOf(client, nodeName));
  if (there === null || there.server === own.server || !there.goes_by_it) return;
  throw new CommandFailure(
    exitCodes.refused,
    `${nodeName} is another server: the registry has it at ${describeTarget(conninfo)}, where a server of that name is running`,
    [
      `Is this one a copy of it? Give it a pg_keeper.node_name of its own, and the same as application_name in primary_conninfo.`,
      `Has ${nodeName} moved here? Stop the other server first, then, on the master: UPDATE pgkeeper.node_info SET conninfo = '...' WHERE name = '${nodeName.replaceAll("'", "''")}';`,
    ],
  );
}
