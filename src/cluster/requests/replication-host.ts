/**
 * Changes a node's replication address, after a test that every other node can stream from it. The master's
 * worker re-points its standbys at once, so an untested address could stop replication.
 */

import { refused } from '../../terminal/exit-codes.js';
import { oneLine } from '../../text/one-line.js';
import { callSqlFunction } from '../connection/call.js';
import type { Session } from '../connection/session.js';
import { pollCluster } from '../polls/cluster-poll.js';
import { refusalsAt } from '../polls/following-probe.js';

/** `session` is on the master. Returns false if nothing had to change. */
export async function setReplicationHost(
  session: Session,
  node: string,
  host: string | null,
): Promise<boolean> {
  const cluster = host === null ? null : await pollCluster(session);
  const refusals = cluster === null || host === null ? [] : await refusalsAt(cluster, node, host);
  if (refusals.length > 0)
    throw refused(`not every node can stream from ${node} at ${host}`, [
      ...refusals.map(({ from, reason }) => `${from}: ${oneLine(reason)}`),
      `The address of ${node} was not changed.`,
    ]);
  return callSqlFunction(session.client, 'select pgkeeper.set_replication_host($1, $2) as done', [
    node,
    host,
  ]);
}
