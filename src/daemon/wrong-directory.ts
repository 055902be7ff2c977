/** Refuses to start a worker that could not kill its server, or that has a wrong node name. */

import type pg from 'pg';
import { howToSee, isSeen, whyUnseen } from '../cluster/connection/unseen-server.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import type { LoadedSettings } from '../settings/load.js';
import type { Settings } from '../settings/settings.js';
import { type CommandFailure, refused } from '../terminal/exit-codes.js';
import { checkIfCopy } from './copied-node.js';

const timeoutMs = 2000;

/**
 * Finds the registered master, if this server accepts writes. A worker started there under a wrong name would
 * find itself unregistered, and leave the master unmanaged. Returns no row on a standby, or if the registry
 * was restored from a dump.
 */
const strangerSql = `select c.master from pgkeeper.cluster_state c
  where not pg_is_in_recovery() and c.master is not null
    and c.system_identifier = (select p.system_identifier::text from pg_control_system() p)`;

/**
 * The local queries share one session to save time: while a master's worker restarts, the guard's deadline
 * keeps running. A query that fails is no obstacle.
 */
export async function refuseWrongDirectory(loaded: LoadedSettings, settings: Settings): Promise<void> {
  if (loaded.server.kind !== 'asked') return;
  const options = { applicationName: 'pgkeeper settings', connectTimeoutMs: timeoutMs };
  const refusal = await withClient(loaded.ownConninfo, options, (client) =>
    findRefusal(client, settings),
  ).catch(() => null);
  if (refusal !== null) throw refusal;
}

async function findRefusal(client: pg.Client, settings: Settings): Promise<CommandFailure | null> {
  if (!(await isSeen(client, settings.dataDirectory ?? ''))) return refused(whyUnseen, [howToSee]);
  const standing = await checkIfCopy(client, settings, true);
  if (standing.kind === 'copy') return standing.refusal;
  if (standing.kind !== 'unregistered') return null;
  const { rows } = await queryWithTimeout(client, strangerSql, [], timeoutMs);
  const [found] = rows as { readonly master: string }[];
  return found === undefined ? null : strangerRefusal(settings.nodeName, found.master);
}

/** For a writable server whose cluster has no node of this name. */
function strangerRefusal(nodeName: string, master: string): CommandFailure {
  return refused(
    `no node is called ${nodeName}, and this server takes writes in a cluster whose master is ${master}`,
    [
      `Is this ${master}? Then its worker must use that name: set pg_keeper.node_name (or --node-name, PGKEEPER_NODE_NAME) to ${master}.`,
      'Was this node removed? Then its server needs no worker.',
    ],
  );
}
