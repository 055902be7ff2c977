/** Reads what may not survive a change of master: slots, client rules, settings, and the databases' contents. */

import type { Voter } from '../../core/model/types.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { readFileRules, readMemberships } from '../../postgres/registry/hba.js';
import type { Surroundings } from '../../settings/hba/matching.js';
import type { Rule } from '../../settings/hba/rules.js';
import { formatLocation, ruleOfRow } from '../../settings/hba/rules.js';
import { withReusedSession } from '../connection/session.js';
import type { ClusterPoll } from './cluster-poll.js';
import { answeringNodes, masterOf, pollCluster, pollSession } from './cluster-poll.js';
import { type Contents, readContents } from './database-contents.js';
import type { LogicalCluster } from './logical-poll.js';
import { pollLogical } from './logical-poll.js';
import { type EquippedNode, readEquipment } from './node-equipment.js';

export interface ServerRules {
  readonly rules: readonly Rule[];
  readonly memberships: Surroundings['memberships'];
}

export interface MoveFacts {
  readonly cluster: ClusterPoll;
  readonly logical: LogicalCluster | null;
  /** By node. A node whose rules cannot be read has null. */
  readonly rules: ReadonlyMap<string, ServerRules | null>;
  /** The nodes that answered. */
  readonly equipped?: readonly EquippedNode[];
  /** Null if no node answered. */
  readonly contents?: Contents | null;
}

/** How long the databases may be searched. Writes wait during a failover, and systemd during a handover. */
export const searchTimeoutsMs = { urgent: 1500, usual: 5000, thorough: 30_000 } as const;

/** Never rejects, because a fact that cannot be read must not stop a move. */
export async function pollMoveFacts(
  cluster: ClusterPoll,
  searchMs: number = searchTimeoutsMs.usual,
): Promise<MoveFacts> {
  const answering = answeringNodes(cluster);
  const nodes = masterOf(cluster) === null ? [] : answering;
  const source = answering.find(({ voter }) => voter.name === cluster.registry.master) ?? answering[0];
  const [logical, rules, equipped, contents] = await Promise.all([
    pollLogical(cluster),
    Promise.all(nodes.map(async ({ voter }) => [voter.name, await rulesOf(voter)] as const)),
    Promise.all(answering.map(({ voter, poll }) => readEquipment(voter, poll).catch(() => null))),
    source === undefined ? null : readContents(source.voter.conninfo, searchMs).catch(() => null),
  ]);
  return {
    cluster,
    logical,
    rules: new Map(rules),
    equipped: equipped.filter((node) => node !== null),
    contents,
  };
}

function rulesOf({ conninfo }: Voter): Promise<ServerRules | null> {
  return withReusedClient(conninfo, pollSession, async (client) => ({
    rules: (await readFileRules(client)).rules.map((row) => ruleOfRow(row, formatLocation(row))),
    memberships: await readMemberships(client),
  })).catch(() => null);
}

/**
 * Polls the cluster in a session of its own, because a poll that times out closes its session. Returns null for a
 * role that may request a switchover but may not poll.
 */
export async function readMoveFacts(conninfo: string, searchMs?: number): Promise<MoveFacts | null> {
  const cluster = await withReusedSession(conninfo, pollCluster).catch(() => null);
  return cluster === null ? null : pollMoveFacts(cluster, searchMs);
}
