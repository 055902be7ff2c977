/**
 * Recognises that the local server is a copy of another node, as on a cloned host. A copy keeps the original's
 * node_name. It would confirm commits in that name, and its worker would count its own vote as that node's.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { describeTarget } from '../cluster/connection/session.js';
import { conninfoOfCopy, isMarkedAsCopy } from '../core/detection/following.js';
import type { Next } from '../jobs/scheduler.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { wholeConninfo } from '../postgres/client/node-address.js';
import { isWorkerSql } from '../postgres/client/worker-role.js';
import { endWalReceiver } from '../process/terminate.js';
import type { Settings } from '../settings/settings.js';
import { type CommandFailure, refused } from '../terminal/exit-codes.js';
import { maskedMessageOf } from '../text/error-text.js';

const timeoutMs = 2000;
const options = { applicationName: 'pgkeeper settings', connectTimeoutMs: timeoutMs };

type Node = Pick<Settings, 'nodeName' | 'ownConninfo' | 'dataDirectory'>;

/**
 * Identifies a server by its start time and port. Without pg_keeper.node_name, only a worker's session hints at
 * the name, and a running worker has one on every node. So that hint counts only with $2.
 */
const identitySql = `select extract(epoch from pg_postmaster_start_time())::text || ' ' || current_setting('port') as run,
  (pg_control_system()).system_identifier::text as cluster,
  coalesce(nullif(current_setting('pg_keeper.node_name', true), '') = $1, $2 and exists (select from pg_stat_activity a
    where a.application_name like 'pgk %' and ${isWorkerSql}
      and left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || $1, 63) = a.application_name)) as has_name`;

/** The replicas are read from cluster_state, because older SQL objects have no replica_info. */
const addressSql = `select conninfo from pgkeeper.node_info where name = $1
  union all select r ->> 'conninfo' from pgkeeper.cluster_state c, jsonb_path_query(c.nodes, '$[*].replicas[*]') r
    where r ->> 'name' = $1`;

interface Identity {
  readonly run: string;
  readonly cluster: string;
  readonly has_name: boolean;
}

async function identityOf(client: pg.Client, name: string, trustsSessions: boolean): Promise<Identity> {
  const { rows } = await queryWithTimeout(client, identitySql, [name, trustsSessions], timeoutMs);
  return rows[0] as Identity;
}

/** What the address of this node in the registry leads to. */
export type Standing =
  | { readonly kind: 'unregistered' | 'original' | 'unknown' }
  | { readonly kind: 'copy'; readonly refusal: CommandFailure };

/**
 * Stops the stream of a copy. `client` is a session on the local server, so both servers are known to run at
 * the same time. An unreachable server is no evidence, because the local one may be its replacement.
 */
export async function checkIfCopy(client: pg.Client, node: Node, isStarting: boolean): Promise<Standing> {
  const { nodeName } = node;
  const { rows } = await queryWithTimeout(client, addressSql, [nodeName], timeoutMs);
  const registered = rows[0] as { readonly conninfo: string } | undefined;
  if (registered === undefined) return { kind: 'unregistered' };
  const conninfo = wholeConninfo(registered.conninfo);
  const there = await withClient(conninfo, options, (other) => identityOf(other, nodeName, isStarting)).catch(
    () => null,
  );
  if (there === null) return { kind: 'unknown' };
  const here = await identityOf(client, nodeName, false);
  if (there.run === here.run) return { kind: 'original' };
  if (there.cluster !== here.cluster || !there.has_name) return { kind: 'unknown' };
  const outcome = await stopStream(client, node).catch(
    (error: unknown) => `Stop this server: its stream could not be ended (${maskedMessageOf(error)}).`,
  );
  return { kind: 'copy', refusal: refusalOf(nodeName, conninfo, outcome) };
}

/** Returns a sentence for the operator. The mark lasts until somebody sets primary_conninfo again. */
async function stopStream(client: pg.Client, { dataDirectory }: Node): Promise<string> {
  const ask = async (sql: string) => (await queryWithTimeout(client, sql, [], timeoutMs)).rows;
  const [standby] = (await ask(
    `select current_setting('primary_conninfo') as conninfo where pg_is_in_recovery()`,
  )) as { readonly conninfo: string }[];
  if (standby === undefined) return 'This server accepts writes: keep clients away from it.';
  if (!isMarkedAsCopy(standby.conninfo)) {
    await ask(
      `alter system set primary_conninfo = ${client.escapeLiteral(conninfoOfCopy(standby.conninfo))}`,
    );
    await ask('select pg_reload_conf()');
  }
  // Blocked replay keeps the old stream alive.
  for (let deadline = Number.POSITIVE_INFINITY; ; await delay(50)) {
    const sql = `select current_setting('primary_conninfo') as conninfo where not exists (select from pg_stat_wal_receiver)`;
    const [stopped] = (await ask(sql)) as { readonly conninfo: string }[];
    if (stopped !== undefined && isMarkedAsCopy(stopped.conninfo))
      return 'This server no longer streams: its primary_conninfo leads nowhere.';
    if (performance.now() > deadline) throw new Error('the new primary_conninfo has not taken effect');
    await endWalReceiver(dataDirectory ?? '');
    deadline = Math.min(deadline, performance.now() + timeoutMs);
  }
}

function refusalOf(nodeName: string, conninfo: string, outcome: string): CommandFailure {
  return refused(
    `${nodeName} is another server: the registry has it at ${describeTarget(conninfo)}, where a server of that name is running`,
    [
      outcome,
      'Is this one a copy of it? Give it a pg_keeper.node_name of its own. To let it stream, set primary_conninfo with that name as application_name, and empty primary_slot_name.',
      `Has ${nodeName} moved here? Stop the other server first, then, on the master: UPDATE pgkeeper.node_info SET conninfo = '...' WHERE name = '${nodeName.replaceAll("'", "''")}';`,
    ],
  );
}

/**
 * Either server may have been down when this worker started. So this job runs until the registered address has led to
 * the local server, or to the original. It is busy until the local server answers.
 */
export async function lookForOriginal(node: Node, onCopy: (refusal: CommandFailure) => void): Promise<Next> {
  const standing = await withClient(node.ownConninfo, options, (client) =>
    checkIfCopy(client, node, false),
  ).catch(() => null);
  if (standing === null) return 'busy';
  if (standing.kind === 'copy') onCopy(standing.refusal);
  return standing.kind === 'unknown' ? 'idle' : 'asleep';
}
