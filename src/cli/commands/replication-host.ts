/**
 * `pgkeeper replication-host`: set_replication_host, after a test that every other node can stream from the new
 * address. The master's worker re-points its standbys at once, so an untested address could stop replication.
 */
import { pollCluster } from '../cluster/cluster-poll.js';
import { onMaster } from '../cluster/on-master.js';
import { call } from '../connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import type { Session } from '../connection/session.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { checkHost } from '../terminal/host-option.js';
import { printJson, say } from '../terminal/output.js';
import { refusalsAt } from './check/following.js';

export interface ReplicationHostOptions extends ConnectionOptions {
  readonly json?: boolean;
}

export async function runReplicationHost(
  node: string,
  wanted: string,
  options: ReplicationHostOptions,
): Promise<ExitCode> {
  const host = wanted === 'default' ? null : wanted;
  if (host !== null) checkHost('the address', host);
  const changed = await onMaster(conninfoOf(options), (session) => setReplicationHost(session, node, host));
  if (options.json === true) printJson({ node, replication_host: host, changed });
  const place = host ?? 'the host of its conninfo';
  say(`standbys replicate from ${node} at ${place}${changed ? '' : ', as before'}`);
  return exitCodes.done;
}

/** `session` is on the master. Returns false if nothing had to change. */
export async function setReplicationHost(
  session: Session,
  node: string,
  host: string | null,
): Promise<boolean> {
  const cluster = host === null ? null : await pollCluster(session);
  const refusals = cluster === null || host === null ? [] : await refusalsAt(cluster, node, host);
  if (refusals.length > 0)
    throw new CommandFailure(exitCodes.refused, `not every node can stream from ${node} at ${host}`, [
      ...refusals.map(({ from, reason }) => `${from}: ${reason}`),
      `Check the address, the firewall, and listen_addresses and pg_hba.conf of ${node}. Its address was not changed.`,
    ]);
  return call(session.client, 'select pgkeeper.set_replication_host($1, $2) as done', [node, host]);
}
