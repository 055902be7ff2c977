/** The quorum mode of the workers. Each worker uses its own setting, so the mode is per node. Pure. */

import { majorityOf, neededOf } from '../../core/lease/lease.js';
import { areTwoNodes } from '../../core/lease/two-nodes.js';
import { isDegraded, type Quorum } from '../../core/model/types.js';
import { parseSetting, settingsTable } from '../../settings/settings.js';
import {
  answeringNodes,
  answerOf,
  type ClusterPoll,
  heldByMaster,
  masterOf,
  workerStateOf,
} from './cluster-poll.js';
import type { Answered } from './server-poll.js';

const strictestFirst: readonly Quorum[] = ['strict', 'auto', 'survivor'];

function modeOf({ workerSettings, keeperSettings }: Answered): Quorum {
  return workerSettings?.quorum ?? parseSetting(settingsTable.quorum, keeperSettings['quorum']);
}

/** The modes of the nodes that answer, the strictest first. */
export function quorumsInUse(cluster: ClusterPoll): readonly Quorum[] {
  return strictestFirst.filter((mode) => answeringNodes(cluster).some(({ poll }) => modeOf(poll) === mode));
}

/** The mode of the worker of `name`. If `name` is null or unreachable, the strictest mode in use. */
export function quorumOf(cluster: ClusterPoll, name: string | null): Quorum {
  const own = answerOf(cluster, name);
  return own === null ? (quorumsInUse(cluster)[0] ?? 'auto') : modeOf(own);
}

/** Two voting nodes, of which `name` leaves the tie-break to the master (core/lease/tie-break.ts). */
export function usesTieBreak(cluster: ClusterPoll, name: string | null): boolean {
  return areTwoNodes(cluster.registry.voters) && quorumOf(cluster, name) === 'auto';
}

/** The nodes that answer and have no fencing_command. A worker shows whether it has one, wherever that was set. */
export function nodesWithoutFencing(cluster: ClusterPoll): readonly string[] {
  const hasCommand = ({ workerSettings, keeperSettings }: Answered): boolean =>
    workerSettings === null
      ? Boolean(keeperSettings['fencing_command'])
      : workerSettings.fencingWaitMs !== undefined;
  return answeringNodes(cluster).flatMap(({ voter, poll }) => (hasCommand(poll) ? [] : voter.name));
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

/** The votes that `name` needs to be elected. A running master counts as crashed, with its worker left. */
export function votesToElect(cluster: ClusterPoll, name: string | null): number {
  const { registry } = cluster;
  const needsMajority = usesTieBreak(cluster, name) && !getsTieBreak(cluster, name);
  return needsMajority ? majorityOf(registry.voters) : neededOf(registry, quorumOf(cluster, name));
}

function getsTieBreak(cluster: ClusterPoll, name: string | null): boolean {
  const { registry } = cluster;
  const { master } = registry;
  const own = answerOf(cluster, name);
  if (name === master)
    return isDegraded(registry) && own !== null && own.observation.ballot <= registry.epoch;
  if (masterOf(cluster) === null) return own?.hasHandOver === true;
  return (
    !isDegraded(registry) &&
    quorumOf(cluster, master) !== 'survivor' &&
    workerStateOf(cluster, master ?? '') !== null
  );
}

/** Returns null if all reachable nodes have the same mode. */
export function mixedQuorum(cluster: ClusterPoll): string | null {
  const parts = quorumsInUse(cluster).map((mode) => {
    const names = answeringNodes(cluster).flatMap(({ voter, poll }) =>
      modeOf(poll) === mode ? voter.name : [],
    );
    return `${mode} on ${names.join(', ')}`;
  });
  return parts.length < 2 ? null : `quorum is ${parts.join(' and ')}, and each worker uses its own setting`;
}
