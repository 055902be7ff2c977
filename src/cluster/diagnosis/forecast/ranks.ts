/** Says why each node has its place in the ranking. Pure. */

import { preferredOf } from '../../../core/election/candidacy.js';
import { formatLsn } from '../../../core/formats/lsn.js';
import type { Candidate } from '../../../core/history/ranking.js';
import { compareWal, leadsByZone, objectionTo } from '../../../core/history/ranking.js';
import type { Registry } from '../../../core/model/types.js';
import { formatBytes } from '../../../text/bytes.js';
import { endShutdownFix } from '../../../text/shutdown-advice.js';
import { failureText } from '../../connection/failure-text.js';
import type { ClusterPoll, NodePoll } from '../../polls/cluster-poll.js';
import { answered, workerStateOf } from '../../polls/cluster-poll.js';
import { lagBlockOf } from '../../polls/durability.js';
import type { Obstacle } from './obstacles.js';
import { isOfReplay } from './obstacles.js';

export interface Rank {
  readonly name: string;
  /** 1 for the best candidate. Null for a node that is not a candidate. */
  readonly place: number | null;
  readonly reason: string;
}

export function isVoter(registry: Registry, node: NodePoll): boolean {
  return registry.voters.some((voter) => voter.name === node.voter.name);
}

/** The first criterion of the ranking in which `a` is better than `b`. */
function advantage(a: Candidate, b: Candidate, all: readonly Candidate[], registry: Registry): string {
  if (a.formerMaster !== b.formerMaster) return `${a.name} was the last master and has its data`;
  if (a.inSyncSet !== b.inSyncSet) return `${a.name} is a member of the synchronous set, ${b.name} is not`;
  if (a.heldUp !== b.heldUp) return `replay is held up on ${b.name}, and not on ${a.name}`;
  if (leadsByZone(a, all) && !leadsByZone(b, all))
    return `${a.name} is in the zone of ${registry.master}, and would fetch any WAL that ${b.name} has more`;
  if (a.timeline !== b.timeline) return `${a.name} is on timeline ${a.timeline}, ${b.name} on ${b.timeline}`;
  const order = compareWal(a, b);
  if (order !== 0)
    return `${a.name} has received ${formatBytes(Number(a.received - b.received))} more than ${b.name}`;
  if (a.priority !== b.priority) return `${a.name} has priority ${a.priority}, ${b.name} ${b.priority}`;
  if (a.name === preferredOf(registry))
    return `both have the same data, and ${a.name} is named first in synchronous_standby_names`;
  return `both have the same data and priority, and ${a.name} was registered first`;
}

export function whyFirst(ranking: readonly Candidate[], registry: Registry): string {
  const [first, second] = ranking;
  if (first === undefined) return 'no node may be promoted';
  return second === undefined
    ? `${first.name} is the only node that may be promoted`
    : advantage(first, second, ranking, registry);
}

export function rankedNode(
  cluster: ClusterPoll,
  node: NodePoll,
  active: readonly Candidate[],
  obstacles: readonly Obstacle[],
): Rank {
  const { registry } = cluster;
  const { name } = node.voter;
  const place = active.findIndex((candidate) => candidate.name === name);
  const self = active[place];
  const better = active[place - 1];
  if (self === undefined) return { name, place: null, reason: whyNot(cluster, node, obstacles) };
  const position = `timeline ${self.timeline}, LSN ${formatLsn(answered(node)?.observation.received ?? self.received)}, priority ${self.priority}`;
  if (better === undefined) return { name, place: 1, reason: position };
  return { name, place: place + 1, reason: `${position}; ${advantage(better, self, active, registry)}` };
}

function whyNot(cluster: ClusterPoll, node: NodePoll, obstacles: readonly Obstacle[]): string {
  const { registry } = cluster;
  if (node.poll.kind === 'silent' && node.poll.failure.kind === 'shutting-down')
    return `is shutting down; ${endShutdownFix}`;
  if (node.poll.kind === 'silent') return `cannot be reached from here: ${failureText(node.poll.failure)}`;
  const { observation } = node.poll;
  if (!isVoter(registry, node)) return 'is registered, but has no vote yet';
  const objection = objectionTo(node.voter, observation, registry);
  if (objection !== null) return objection;
  const obstacle = obstacles.find((one) => one.node === node.voter.name && one.cause !== 'other-history');
  if (obstacle !== undefined) return isOfReplay(obstacle) ? 'its replay is held up' : 'cannot vote';
  return workerStateOf(cluster, node.voter.name) === null
    ? 'has no running worker to promote it'
    : (lagBlockOf(cluster, node.voter.name) ?? 'may not be promoted');
}
