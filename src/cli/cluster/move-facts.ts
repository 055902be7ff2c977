/** Reads what may not survive a change of master: logical slots, and the client rules of each node. */

import type { Voter } from '../../core/model/types.js';
import { withClient } from '../../postgres/client/connect.js';
import { readFileRules, readMemberships } from '../../postgres/registry/hba.js';
import type { Surroundings } from '../../settings/hba/matching.js';
import type { Rule } from '../../settings/hba/rules.js';
import { placeText, ruleOfRow } from '../../settings/hba/rules.js';
import { withSession } from '../connection/session.js';
import type { ClusterPoll } from './cluster-poll.js';
import { answeringNodes, masterOf, pollCluster, serverPollDeadlineMs } from './cluster-poll.js';
import type { LogicalCluster } from './logical-poll.js';
import { pollLogical } from './logical-poll.js';

export interface ServerRules {
  readonly rules: readonly Rule[];
  readonly memberships: Surroundings['memberships'];
}

export interface MoveFacts {
  readonly cluster: ClusterPoll;
  readonly logical: LogicalCluster | null;
  /** By node. A node whose rules cannot be read has null. */
  readonly rules: ReadonlyMap<string, ServerRules | null>;
}

/** Never rejects, because a fact that cannot be read must not stop a move. */
export async function pollMoveFacts(cluster: ClusterPoll): Promise<MoveFacts> {
  const nodes = masterOf(cluster) === null ? [] : answeringNodes(cluster);
  const [logical, rules] = await Promise.all([
    pollLogical(cluster),
    Promise.all(nodes.map(async ({ voter }) => [voter.name, await rulesOf(voter)] as const)),
  ]);
  return { cluster, logical, rules: new Map(rules) };
}

function rulesOf({ conninfo }: Voter): Promise<ServerRules | null> {
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: serverPollDeadlineMs };
  return withClient(conninfo, options, async (client) => ({
    rules: (await readFileRules(client)).rules.map((row) => ruleOfRow(row, placeText(row))),
    memberships: await readMemberships(client),
  })).catch(() => null);
}

/**
 * Polls the cluster in a session of its own, because a poll that times out closes its session. Returns null for a
 * role that may request a switchover but may not poll.
 */
export async function readMoveFacts(conninfo: string): Promise<MoveFacts | null> {
  const cluster = await withSession(conninfo, pollCluster).catch(() => null);
  return cluster === null ? null : pollMoveFacts(cluster);
}
