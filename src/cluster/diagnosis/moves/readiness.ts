/** Whether the cluster survives the stop of a node, and whether it has recovered from one. Pure. */

import { permitInUse } from '../../../core/detection/master-lease.js';
import { neededOf } from '../../../core/lease/lease.js';
import { isInMaintenance, openRequest } from '../../../core/model/plan.js';
import type { Observation } from '../../../core/model/types.js';
import { areCommitsInTwoZones, isInOtherZone, spansZones } from '../../../core/model/zones.js';
import { streamOf } from '../../../core/switchover/switchover-checks.js';
import {
  answerOf,
  type ClusterPoll,
  heldByMaster,
  holdsCommits,
  settingsOfNode,
  syncOf,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { quorumOf } from '../../polls/quorum.js';
import { needsTwoZones, usesAutoSync } from '../../polls/zones.js';
import { isReplaced, startFailureOf } from '../subjects/hosts.js';
import { validPermit } from '../subjects/master-lease.js';
import { streamingFailure } from '../subjects/streaming.js';

export function observationOf(cluster: ClusterPoll, name: string | null): Observation | null {
  return answerOf(cluster, name)?.observation ?? null;
}

/** The longest lease_ttl among the nodes that answer. */
export function leaseTtlOf({ nodes }: ClusterPoll): number {
  const times = nodes.map(({ voter, poll }) =>
    poll.kind === 'answered' && voter.kind === 'node'
      ? (settingsOfNode(poll, voter.name).settings?.leaseTtlMs ?? 0)
      : 0,
  );
  return Math.max(0, ...times);
}

/** A vote lock can show on a server that has just started, but it counts only after lease_ttl. */
function countedVotes(cluster: ClusterPoll): ReadonlySet<string> {
  const minMs = leaseTtlOf(cluster);
  const isOldEnough = (name: string) => (observationOf(cluster, name)?.birthAgeMs ?? 0) >= minMs;
  return new Set([...heldByMaster(cluster)].filter(isOldEnough));
}

/** What keeps `master` from being a working master, or null. */
export function masterProblem(cluster: ClusterPoll, master: string): string | null {
  const { registry } = cluster;
  if (registry.master !== master) return `the master is ${registry.master} now, not ${master}`;
  if (observationOf(cluster, master)?.inRecovery !== false) return `${master} does not answer as master`;
  const state = workerStateOf(cluster, master);
  if (state === null) return `no worker runs on the master ${master}`;
  if (state.role !== 'master') return `the worker of ${master} is in state ${state.text}`;
  if (permitInUse(observationOf(cluster, master)) !== null) return `the master ${master} has no lease`;
  const request = openRequest(registry);
  if (request !== null) return `a ${request.kind} is under way (request ${request.id})`;
  return holdsCommits(cluster) ? `${master} holds back its commits` : null;
}

/** What keeps a node from being a working standby, or null. */
export function standbyProblem(cluster: ClusterPoll, name: string): string | null {
  const { master } = cluster.registry;
  const poll = answerOf(cluster, name);
  if (poll === null) return `${name} ${startFailureOf(cluster, name)?.text ?? 'does not answer'}`;
  const state = workerStateOf(cluster, name);
  if (state === null) return `no worker runs on ${name}`;
  const source = observationOf(cluster, master);
  if (source === null || streamOf(source, name) === undefined)
    return `${name} does not stream from ${master}${streamingFailure(cluster.registry, name, poll).text}`;
  return state.name === 'standby:connected' ? null : `the worker of ${name} is in state ${state.text}`;
}

/** Why a standby must not be restarted, or null. With a replaced program it may stream only after a restart. */
export function restartProblem(cluster: ClusterPoll, name: string): string | null {
  return isReplaced(cluster, name) ? null : standbyProblem(cluster, name);
}

export function isOnlyNode({ registry }: ClusterPoll, node: string): boolean {
  return registry.nodes.every(({ kind, name }) => kind !== 'node' || name === node);
}

/** Why the master would lose its majority while that node is down, or null. */
export function majorityProblem(cluster: ClusterPoll, node: string): string | null {
  const { registry } = cluster;
  // The restart of the only node is an outage anyway.
  if (isOnlyNode(cluster, node)) return null;
  const held = countedVotes(cluster);
  const others = registry.voters.map(({ name }) => name).filter((name) => name !== node);
  const missing = others.filter((name) => !held.has(name));
  const left = others.length - missing.length;
  const needed = neededOf(registry, quorumOf(cluster, registry.master));
  if (left >= needed) return null;
  const cause = missing.length === 0 ? 'add a witness' : `it lacks the vote of ${missing.join(', ')}`;
  return `without ${node}, the master would hold ${left} of ${registry.voters.length} votes and needs ${needed}: ${cause}`;
}

/** What the cluster had `before` a step and has not regained yet, or null. */
export function recoveryProblem(before: ClusterPoll, now: ClusterPoll, master: string): string | null {
  const problem = masterProblem(now, master);
  if (problem !== null) return problem;
  const held = countedVotes(now);
  for (const { name, kind } of before.registry.nodes) {
    if (isInMaintenance(now.registry, name)) continue;
    if (isReplaced(now, name)) continue;
    const worked = name === before.registry.master || restartProblem(before, name) === null;
    const lost = kind === 'node' && name !== master && worked ? standbyProblem(now, name) : null;
    if (lost !== null) return lost;
  }
  const silent = [...heldByMaster(before)].find((name) => !held.has(name));
  if (silent !== undefined)
    return `${silent} does not vote yet; a server votes once it has been up for lease_ttl`;
  if (
    areCommitsInTwoZones(before.registry) === true &&
    areCommitsInTwoZones(now.registry) === false &&
    usesAutoSync(now, master)
  )
    return 'commits are not in two zones yet';
  return syncOf(now.registry) === 'degraded' && syncOf(before.registry) === 'on'
    ? 'synchronous replication is degraded'
    : null;
}

/** Whether commits wait while that standby is shut down. Across zones it leaves the synchronous set at once, unless it is the last member. */
export function commitsWaitFor(cluster: ClusterPoll, node: string): boolean {
  const { master, syncMembers, syncNeeded } = cluster.registry;
  const source = observationOf(cluster, master);
  const left = syncMembers.filter((name) => name !== node && source !== null && streamOf(source, name));
  if (!spansZones(cluster.registry) || left.length === 0) return left.length < syncNeeded;
  return (
    needsTwoZones(cluster, master) && !left.some((name) => isInOtherZone(cluster.registry, master, name))
  );
}

/** Whether that standby is the only one that puts commits into a second zone. */
export function isLastOfOtherZones({ registry }: ClusterPoll, node: string): boolean {
  const away = registry.syncMembers.filter((name) => isInOtherZone(registry, registry.master, name));
  return areCommitsInTwoZones(registry) === true && away.every((name) => name === node);
}

/** The warning to give before `node` is stopped. Null if the master holds the votes of all other voters. */
export function missingVotes(cluster: ClusterPoll, node: string): string | null {
  const { voters, master } = cluster.registry;
  const heldVotes = heldByMaster(cluster);
  const missing = voters.map(({ name }) => name).filter((name) => !heldVotes.has(name));
  if (missing.every((name) => name === node)) return null;
  const held = voters.length - missing.length;
  const left = voters.some(({ name }) => name === node && heldVotes.has(name)) ? held - 1 : held;
  const needed = neededOf(cluster.registry, quorumOf(cluster, master));
  const effect = validPermit(cluster) === null ? 'could not acknowledge commits' : 'would have no lease';
  const outcome =
    left < needed
      ? `without ${node} only ${left} would be left and ${needed} are needed, so the master ${effect}`
      : `without ${node} ${left} would be left, ${needed} are needed`;
  return `${master ?? 'the master'} holds ${held} of ${voters.length} votes (missing: ${missing.join(', ')}); ${outcome}. Before you stop ${node}, wait until pgkeeper status shows all votes held`;
}
