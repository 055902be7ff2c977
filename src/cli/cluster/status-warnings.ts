/** The warnings that `pgkeeper status` prints below its table. */

import { isForeign } from '../../core/history/foreign-server.js';
import { openRequest, pauseOf } from '../../core/model/plan.js';
import type { Registry } from '../../core/model/types.js';
import { answered, type ClusterPoll, holdsCommits, strangerText, syncOf } from './cluster-poll.js';
import type { NodeStatus } from './cluster-status.js';
import { diskFindings } from './disk-findings.js';
import { degradeWaitOf, strictWaitOf, strictWithoutSync } from './durability.js';
import type { Forecast } from './forecast.js';
import { gateTroubles } from './gate-findings.js';
import { hostFindings } from './host-findings.js';
import { neverPromoted } from './never-promoted.js';
import { obstacleText } from './obstacles.js';
import { twoNodesText } from './quorum.js';
import { replicaTroubles } from './replica-status.js';
import { tooFewSync } from './sync-set.js';

export function warningsOf(
  cluster: ClusterPoll,
  nodes: readonly NodeStatus[],
  { obstacles, lagging }: Forecast,
): readonly string[] {
  const { registry } = cluster;
  const stranger = strangerText(cluster);
  const warnings: string[] = stranger === null ? [] : [stranger];
  const writable = nodes.filter((node) => node.reachable && node.role === 'master');
  for (const node of writable) {
    if (node.name !== registry.master)
      warnings.push(
        `${node.name} is writable, but ${registry.master} is the master of epoch ${registry.epoch}`,
      );
  }
  for (const node of nodes) {
    if (!node.reachable) warnings.push(`${node.name} cannot be reached from here: ${node.error}`);
    else if (!node.worker && node.role !== 'witness') warnings.push(`${node.name} has no running worker`);
  }
  for (const { text, mend } of [...diskFindings(cluster), ...hostFindings(cluster), ...gateTroubles(cluster)])
    warnings.push(`${text}; ${mend}`);
  for (const obstacle of obstacles)
    if (obstacle.blocks) warnings.push(`failover is blocked: ${obstacleText(obstacle)}`);
    else if (obstacle.cause === 'replay-paused') warnings.push(obstacleText(obstacle));
  if (lagging !== null) warnings.push(`failover is blocked: ${lagging.text}; ${lagging.mend}`);
  warnings.push(...notStreamingWarnings(cluster, nodes));
  if (!writable.some((node) => node.name === registry.master))
    for (const node of nodes)
      if (node.role === 'standby' && node.reachable) warnings.push(lastContactText(node, registry));
  for (const { voter, poll } of cluster.nodes)
    if (voter.kind === 'witness' && poll.kind === 'answered' && isForeign(registry, voter, poll.observation))
      warnings.push(
        `a different server answers at the address of witness ${voter.name}: its vote does not count`,
      );
  const registeredOnly = registry.nodes.filter(
    (node) => !registry.voters.some((voter) => voter.name === node.name),
  );
  for (const node of registeredOnly) warnings.push(`${node.name} is registered but has no vote yet`);
  const ofTwoNodes = twoNodesText(cluster);
  if (ofTwoNodes !== null) warnings.push(ofTwoNodes);
  const never = neverPromoted(cluster);
  if (never !== null) warnings.push(`${never.text}; ${never.mend}`);
  const pause = pauseOf(registry);
  if (pause !== null)
    warnings.push(
      pause === 'on'
        ? 'the cluster is paused: no node is promoted or fenced automatically until pgkeeper resume'
        : "the cluster is paused until the master's worker holds its votes: pgkeeper resume has been run",
    );
  for (const { name, maintenance } of registry.nodes)
    if (maintenance === true) warnings.push(`${name} is in maintenance and will not be promoted`);
  for (const { name, pending_restart: pending } of nodes)
    if (pending !== null && pending.length > 0)
      warnings.push(`${name} has a pending restart for ${pending.join(', ')}: pgkeeper restart --pending`);
  const request = openRequest(registry);
  if (request !== null)
    warnings.push(
      `${request.kind} to ${request.target ?? 'the best node'} is ${request.state} (request ${request.id})`,
    );
  const tooFew = tooFewSync(registry);
  const strict = strictWaitOf(cluster) ?? degradeWaitOf(cluster) ?? strictWithoutSync(cluster);
  if (strict !== null) warnings.push(`${strict.text}; ${strict.mend}`);
  else if (holdsCommits(cluster))
    warnings.push(`commits on ${registry.master} wait until a majority of the nodes stream from it`);
  else if (syncOf(registry) === 'degraded')
    warnings.push('synchronous replication is degraded: no synchronous standby is connected');
  else if (tooFew !== null) warnings.push(`${tooFew.text}; ${tooFew.mend}`);
  for (const { node, text, mend } of replicaTroubles(cluster))
    warnings.push(`replica ${node} ${text}; ${mend}`);
  return warnings;
}

/** Reachable standbys that do not stream from the master. This is known only if the master is reachable. */
function notStreamingWarnings(
  { registry, nodes: polls }: ClusterPoll,
  nodes: readonly NodeStatus[],
): readonly string[] {
  const master = answered(polls.find(({ voter }) => voter.name === registry.master));
  if (master === null || master.observation.inRecovery) return [];
  const streaming = master.observation.replication.filter(({ state }) => state === 'streaming');
  return nodes
    .filter(
      ({ name, role, reachable }) =>
        role === 'standby' && reachable && !streaming.some((row) => row.name === name),
    )
    .map(
      ({ name }) =>
        `${name} does not stream from ${registry.master}: see its PostgreSQL log, and run pgkeeper check`,
    );
}

/** Shows how stale the data of an isolated standby may be. */
function lastContactText(node: NodeStatus, registry: Registry): string {
  const master = registry.master === node.name ? 'a master' : `master ${registry.master}`;
  return node.heard_of_master === null
    ? `${node.name} has had no contact with ${master} since it started`
    : `${node.name}'s last contact with ${master}: ${ageOf(node.heard_of_master)} ago`;
}

/** Formats the time since `since`, such as '3 min' or '2 h'. */
export function ageOf(since: string): string {
  const seconds = Math.max(0, Math.round((Date.now() - Date.parse(since)) / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} d`;
}
