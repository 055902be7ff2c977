/** Names the missing rights of a workers' role that lacks even those with which it would examine itself. */

import type { Session } from '../cluster/connection/session.js';
import type { Finding } from '../cluster/diagnosis/finding.js';
import { missingRightFindings } from '../cluster/diagnosis/prerequisites/role.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { readRights } from '../cluster/polls/missing-rights.js';
import { factsSession, type ServerFacts } from '../cluster/polls/server-facts.js';
import { parseTarget, queryWithTimeout } from '../postgres/client/connect.js';

/** Grants replicate, so the command's session can read them on any node. */
export async function deniedRoleFindings(
  { client }: Session,
  { registry }: ClusterPoll,
  examined: readonly ServerFacts[],
): Promise<readonly Finding[]> {
  const master = registry.nodes.find(({ name }) => name === registry.master);
  if (master === undefined || examined.length > 0) return [];
  const ask = async (sql: string, values: readonly unknown[] = []): Promise<Record<string, unknown>[]> =>
    (await queryWithTimeout(client, sql, values, factsSession.connectTimeoutMs)).rows;
  try {
    const grantee = parseTarget(master.conninfo);
    return missingRightFindings(null, grantee, (await readRights(ask, grantee.user, false)).missing);
  } catch {
    // Other findings name a conninfo or a role that cannot be used.
    return [];
  }
}
