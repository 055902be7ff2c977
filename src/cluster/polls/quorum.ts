/** The quorum mode of the workers. Each worker uses its own setting, so the mode is per node. Pure. */

import { neededOf } from '../../core/lease/lease.js';
import { parseSetting, settingsTable } from '../../settings/settings.js';
import { answered, type ClusterPoll, heldByMaster, type NodePoll } from './cluster-poll.js';

type Quorum = 'auto' | 'strict';

/**
 * Returns the mode of the worker of `name`, as neededVotes in the core does. If `name` is null or
 * unreachable, returns strict if any node is strict.
 */
export function quorumOf(cluster: ClusterPoll, name: string | null): Quorum {
  if (cluster.registry.nodes.some(({ kind }) => kind === 'witness')) return 'strict';
  const own = cluster.nodes.find(({ voter, poll }) => voter.name === name && poll.kind === 'answered');
  return (own === undefined ? cluster.nodes : [own]).some(isStrict) ? 'strict' : 'auto';
}

function isStrict(node: NodePoll): boolean {
  const poll = answered(node);
  return (
    (poll?.workerSettings?.quorum ?? parseSetting(settingsTable.quorum, poll?.keeperSettings['quorum'])) ===
    'strict'
  );
}

/** How many voters there are, how many votes the master needs, and how many it is seen to hold. */
export function votesOfMaster(cluster: ClusterPoll): { voters: number; needed: number; held: number } {
  const { registry } = cluster;
  const held = heldByMaster(cluster);
  return {
    voters: registry.voters.length,
    needed: neededOf(registry, quorumOf(cluster, registry.master)),
    held: registry.voters.filter(({ name }) => held.has(name)).length,
  };
}

/** Returns null if all reachable nodes have the same mode. */
export function mixedQuorum(cluster: ClusterPoll): string | null {
  const answering = cluster.nodes.filter((node) => node.voter.kind === 'node' && answered(node) !== null);
  const strict = answering.filter(isStrict);
  if (strict.length === 0 || strict.length === answering.length) return null;
  const names = (nodes: readonly NodePoll[]) => nodes.map(({ voter }) => voter.name).join(', ');
  const auto = names(answering.filter((node) => !strict.includes(node)));
  return `quorum is strict on ${names(strict)} and auto on ${auto}, and each worker uses its own setting: with two nodes, ${auto} may be master without a majority`;
}
