/** Reads what may not survive a change of master: slots, client rules, settings, and the databases' contents. */

import { keywordOf } from '../../core/formats/conninfo.js';
import { majorOfNumber } from '../../core/formats/postgres-versions.js';
import type { Voter } from '../../core/model/types.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { readFileRules, readMemberships } from '../../postgres/registry/hba.js';
import { rulesWithLostClients } from '../../settings/hba/lost-clients.js';
import type { Login, Surroundings } from '../../settings/hba/matching.js';
import type { Rule } from '../../settings/hba/rules.js';
import { formatLocation, ruleOfRow } from '../../settings/hba/rules.js';
import { withReusedSession } from '../connection/session.js';
import type { ClusterPoll } from './cluster-poll.js';
import { answeringNodes, masterOf, nodeOf, pollCluster, pollSession } from './cluster-poll.js';
import { type Contents, readContents } from './database-contents.js';
import type { LogicalCluster } from './logical-poll.js';
import { pollLogical } from './logical-poll.js';
import { type EquippedNode, readEquipment } from './node-equipment.js';
import { type OnUnread, readFailureOf, type UnreadFact } from './read-failure.js';

interface ServerRules {
  readonly rules: readonly Rule[];
  readonly memberships: Surroundings['memberships'];
}

export interface MoveFacts {
  readonly cluster: ClusterPoll;
  readonly logical: LogicalCluster | null;
  /** By standby: the master's client rules whose clients it would refuse. */
  readonly lostRules: ReadonlyMap<string, readonly Rule[]>;
  /** The nodes that answered. */
  readonly equipped?: readonly EquippedNode[];
  /** The master's, or else another node's. Null if no node answered. */
  readonly contents?: Contents | null;
  readonly contentsByNode?: ReadonlyMap<string, Contents>;
  /** Why facts of a node that answers are missing above. */
  readonly unread?: readonly UnreadFact[];
}

/** How long the databases may be searched. Writes wait during a failover, and systemd during a handover. */
export const searchTimeoutsMs = { urgent: 1500, usual: 5000, thorough: 30_000 } as const;

export interface SearchOptions {
  /** Leaves out the standbys' databases. Only the master's can hold something whose loss needs consent. */
  readonly onlyMaster?: boolean;
  /** Called for each database of each node, with the number of that node's databases. */
  readonly onVisit?: (count: number) => void;
}

/** Never rejects, because a fact that cannot be read must not stop a move. */
export async function pollMoveFacts(
  cluster: ClusterPoll,
  searchMs: number = searchTimeoutsMs.usual,
  { onlyMaster = false, onVisit }: SearchOptions = {},
): Promise<MoveFacts> {
  const answering = answeringNodes(cluster);
  const nodes = masterOf(cluster) === null ? [] : answering;
  const master = masterOf(cluster) === null ? null : cluster.registry.master;
  const unread: UnreadFact[] = [];
  const onUnread: OnUnread = (node, what) => (error) => {
    unread.push({ ...readFailureOf(error), node, what });
    return null;
  };
  const contentsOf = async ({ name, conninfo }: Voter) => {
    if (onlyMaster && name !== master) return [];
    const isThorough = searchMs >= searchTimeoutsMs.thorough;
    const wanted = {
      // A move does not depend on what the old master's host has.
      withProbes: name !== master || isThorough,
      withCollations: name === master && isThorough,
      onVisit,
    };
    const found = await readContents(conninfo, searchMs, wanted).catch(onUnread(name, 'the databases'));
    return found === null ? [] : [[name, found] as const];
  };
  const [logical, rules, equipped, contents] = await Promise.all([
    pollLogical(cluster, onUnread),
    Promise.all(nodes.map(async ({ voter }) => [voter.name, await rulesOf(voter, onUnread)] as const)),
    Promise.all(
      answering.map(({ voter, poll }) =>
        readEquipment(voter, poll, onUnread).catch(onUnread(voter.name, 'the slots and settings')),
      ),
    ),
    Promise.all(answering.map(({ voter }) => contentsOf(voter))),
  ]);
  const contentsByNode = new Map(contents.flat());
  return {
    cluster,
    logical,
    lostRules: await lostRulesOf(cluster, new Map(rules)),
    equipped: equipped.filter((node) => node !== null),
    contents: contentsByNode.get(master ?? '') ?? [...contentsByNode.values()][0] ?? null,
    contentsByNode,
    unread,
  };
}

function rulesOf({ name, conninfo }: Voter, onUnread: OnUnread): Promise<ServerRules | null> {
  return withReusedClient(conninfo, pollSession, async (client) => ({
    rules: (await readFileRules(client)).rules.map((row) => ruleOfRow(row, formatLocation(row))),
    memberships: await readMemberships(client),
  })).catch(onUnread(name, 'the client rules'));
}

async function lostRulesOf(
  cluster: ClusterPoll,
  rules: ReadonlyMap<string, ServerRules | null>,
): Promise<MoveFacts['lostRules']> {
  const lost = new Map<string, readonly Rule[]>();
  const master = nodeOf(cluster, cluster.registry.master)?.voter;
  const before = rules.get(master?.name ?? '');
  if (master === undefined || !before) return lost;
  const major = majorOfNumber(masterOf(cluster)?.serverVersion ?? 0);
  const around = { major, memberships: before.memberships, interfaces: null };
  // The lines for workers and standbys may name other hosts on each node. `check` tries those logins.
  const workers = keywordOf(master.conninfo, 'user');
  const isClient = ({ user, database }: Login): boolean => database !== null && user !== workers;
  for (const [name, after] of rules)
    if (after !== null && after !== before)
      lost.set(name, await rulesWithLostClients(before.rules, after.rules, around, isClient));
  return lost;
}

/**
 * Polls the cluster in a session of its own, because a poll that times out closes its session. A role may
 * request a switchover without the right to poll. Returns null if no node is registered.
 */
export function readMoveFacts(
  conninfo: string,
  searchMs?: number,
  options?: SearchOptions,
): Promise<MoveFacts | UnreadFact | null> {
  return withReusedSession(conninfo, pollCluster).then(
    (cluster) => (cluster === null ? null : pollMoveFacts(cluster, searchMs, options)),
    (error: unknown) => ({
      ...readFailureOf(error),
      node: 'the master',
      what: 'what a switchover would lose',
    }),
  );
}
