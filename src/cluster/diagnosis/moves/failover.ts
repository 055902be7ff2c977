/** What blocks a failover by the operator, and what it could lose. Pure. */

import { formatLsn } from '../../../core/formats/lsn.js';
import { isInMaintenance, pauseOf } from '../../../core/model/plan.js';
import { isInOtherZone } from '../../../core/model/zones.js';
import type { ClusterPoll, NodePoll } from '../../polls/cluster-poll.js';
import { answered, answerOf } from '../../polls/cluster-poll.js';
import { durabilityOf } from '../../polls/durability.js';
import { usesTieBreak } from '../../polls/quorum.js';
import { needsTwoZones } from '../../polls/zones.js';
import type { Blocker, Forecast } from '../forecast/forecast.js';
import { forecastOf } from '../forecast/forecast.js';
import { missingCommitsText } from '../forecast/missing-commits.js';
import type { Obstacle } from '../forecast/obstacles.js';
import { obstaclesOf } from '../forecast/obstacles.js';

/** What the operator must know before confirming. `failover --json` prints it, with `blockers` as sentences. */
export interface Prediction {
  readonly target: string;
  readonly epoch: number;
  readonly last_master: string | null;
  readonly received: string;
  /** Voters that do not answer. */
  readonly gone: readonly string[];
  /** True if no majority is reachable. The failover then removes the unreachable voters. */
  readonly majority_lost: boolean;
  /** True if the other of two nodes does not answer, and may be master alone beyond a network failure. */
  readonly lacks_tie_break: boolean;
  /** Unreachable nodes that may have acknowledged commits which the target lacks. */
  readonly awaited: readonly string[];
  /** Why the target may lack acknowledged commits that the election cannot give it. */
  readonly lacks_commits: string | null;
  readonly blockers: readonly Blocker[];
  /** The obstacles on the target and on the nodes that an election needs. */
  readonly obstacles: readonly Obstacle[];
  /** An unreachable master that was not fenced because of a pause, and that may still acknowledge commits. */
  readonly unfenced: string | null;
  /**
   * True if synchronous replication is configured and no other node is reachable. It then ends or is
   * degraded.
   */
  readonly loses_sync: boolean;
  /** True if commits then wait for a standby, because the target has a strict mode. */
  readonly commits_wait: boolean;
  /** The settings that make them wait. */
  readonly strict_modes: readonly ('sync_mode' | 'zone_mode')[];
  readonly needs_acceptance: boolean;
}

/**
 * These prevent only an automatic promotion. None of them guards a commit that synchronous replication has
 * confirmed. Any other blocker needs the operator's consent, and so does a new one.
 */
const withoutLoss: ReadonlySet<Blocker['code']> = new Set(['no-candidate', 'paused', 'lagging']);

export function predictFailover(cluster: ClusterPoll, node: NodePoll): Prediction {
  // A poll may see a call of restore_command that ends a moment later, so that must not refuse the command.
  const forecast = forecastOf(
    cluster,
    obstaclesOf(cluster).filter(({ cause }) => cause !== 'archive'),
  );
  const observation = answered(node)?.observation;
  const gone = cluster.nodes.filter(({ poll }) => poll.kind === 'silent').map(({ voter }) => voter.name);
  const others = cluster.nodes.filter((other) => other !== node && other.voter.kind === 'node');
  const obstacles = forecast.obstacles.filter(
    (one) => one.blocks || (one.lasting && one.node === node.voter.name),
  );
  // A voter with an obstacle is reachable, so it is not removed.
  const answering = new Set(obstacles.filter(({ blocks }) => blocks).map((one) => one.node)).size;
  const majorityLost = forecast.votes.reachable + answering < forecast.votes.needed;
  const lacksCommits = missingCommitsText(cluster, node.voter.name);
  const guardsCommits = ({ code }: Blocker): boolean =>
    code === 'stale' ? cluster.registry.syncWished > 0 : !withoutLoss.has(code);
  const isLoss = majorityLost || lacksCommits !== null || forecast.blockers.some(guardsCommits);
  const unfenced = unfencedMaster(cluster, isLoss);
  const losesSync = cluster.registry.syncWished > 0 && others.every((other) => answered(other) === null);
  const { name: target } = node.voter;
  const hasOtherZone = others.some(
    (other) => answered(other) !== null && isInOtherZone(cluster.registry, target, other.voter.name),
  );
  const strictModes = [
    ...(losesSync && durabilityOf(cluster, target)?.syncMode === 'strict' ? (['sync_mode'] as const) : []),
    ...(!hasOtherZone && needsTwoZones(cluster, target) ? (['zone_mode'] as const) : []),
  ];
  return {
    target,
    epoch: forecast.epoch,
    last_master: forecast.master,
    received: `${observation?.timeline ?? 0}:${formatLsn(observation?.received ?? (0n as never))}`,
    gone,
    majority_lost: majorityLost,
    lacks_tie_break: majorityLost && usesTieBreak(cluster, target),
    awaited: forecast.commits.satisfied ? [] : forecast.commits.awaited,
    blockers: [
      ...obstacles.map(({ text }): Blocker => ({ code: 'obstacle', text })),
      ...forecast.blockers.filter(({ code }) => code !== 'obstacle'),
      ...maintenanceBlockers(cluster, forecast, node.voter.name),
    ],
    obstacles,
    lacks_commits: lacksCommits,
    unfenced,
    loses_sync: losesSync,
    commits_wait: strictModes.length > 0,
    strict_modes: strictModes,
    needs_acceptance: isLoss || unfenced !== null,
  };
}

/**
 * An operator who passes over a node that may be promoted has chosen the target on purpose. Scripts rely on that
 * failover, so the maintenance then gets only a warning.
 */
function maintenanceBlockers(
  { registry }: ClusterPoll,
  { blockers }: Forecast,
  target: string,
): readonly Blocker[] {
  if (!blockers.some(({ code }) => code === 'no-candidate')) return [];
  const text = `${target} is in maintenance, so its promotion needs --despite-maintenance`;
  return isInMaintenance(registry, target) ? [{ code: 'maintenance', text }] : [];
}

/**
 * The same rule as pgkeeper.resume on a standby. With synchronous replication on, the old master cannot
 * commit, because it needs nodes that now follow the new master. That does not hold if data loss is accepted:
 * the old master may still reach the removed nodes, or may have entered degraded mode unseen.
 */
function unfencedMaster({ registry, nodes }: ClusterPoll, isLoss: boolean): string | null {
  if (pauseOf(registry) === null || (registry.syncNeeded > 0 && !isLoss)) return null;
  return answerOf({ nodes }, registry.master) === null ? registry.master : null;
}
