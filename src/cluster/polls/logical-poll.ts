/** Reads the logical slots of the master and of its standbys. */

import type pg from 'pg';
import { since } from '../../core/formats/postgres-versions.js';
import type { AwaitedSetting } from '../../core/replication/awaited-slots.js';
import type { LogicalPoll } from '../../core/replication/logical-slots.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { pollLogicalSlots, readAwaitedSlots } from '../../postgres/upkeep/logical-slots.js';
import type { ClusterPoll } from './cluster-poll.js';
import { answered, pollSession, serverPollTimeoutMs, settingsOfNode } from './cluster-poll.js';
import { type OnUnread, type ReadFailure, readFailureOf } from './read-failure.js';

export interface LogicalNode {
  readonly name: string;
  readonly poll: LogicalPoll;
  readonly managesSlots: boolean;
  /** The slots that its worker has given up for room. */
  readonly givenUp?: readonly string[];
  /** Null before PostgreSQL 17. */
  readonly awaited: AwaitedSetting | null;
}

export interface LogicalCluster {
  readonly master: LogicalNode;
  /** The standbys that answered. */
  readonly standbys: readonly LogicalNode[];
}

/** Null if the master does not answer or has no logical slot. */
export async function pollLogical(cluster: ClusterPoll, onUnread: OnUnread): Promise<LogicalCluster | null> {
  const nodes = cluster.nodes.filter((node) => node.voter.kind === 'node' && answered(node) !== null);
  const masterNode = nodes.find(({ voter }) => voter.name === cluster.registry.master);
  if (masterNode === undefined || answered(masterNode)?.hasLogicalSlots !== true) return null;
  const ask = (node: (typeof nodes)[number]): Promise<LogicalNode | null> => {
    const { name, conninfo } = node.voter;
    const seen = answered(node);
    const managesSlots = seen === null || settingsOfNode(seen, name).settings?.manageSlots !== false;
    const read = async (client: pg.Client) => {
      const poll = await pollLogicalSlots(client, serverPollTimeoutMs);
      const awaited =
        poll.major < since.failoverSlots ? null : await readAwaitedSlots(client, serverPollTimeoutMs);
      return { name, poll, managesSlots, givenUp: seen?.walSpace?.givenUp ?? [], awaited };
    };
    return withReusedClient(conninfo, { ...pollSession, needsEarlyAnswer: seen === null }, read).catch(
      onUnread(name, 'the logical slots'),
    );
  };
  const standbys = await Promise.all(nodes.filter((node) => node !== masterNode).map(ask));
  const master = await ask(masterNode);
  if (master === null || master.poll.inRecovery) return null;
  return { master, standbys: standbys.filter((one) => one !== null) };
}

export function tryLogicalPoll(client: pg.Client): Promise<LogicalPoll | ReadFailure> {
  return pollLogicalSlots(client, serverPollTimeoutMs).catch(readFailureOf);
}
