/** Why commits wait on the master, and how to make a majority stream from it again. Pure. */

import { needsRewindOrCopy } from '../../../core/history/ranking.js';
import { areTwoNodes } from '../../../core/lease/two-nodes.js';
import { holdNames, isOnThisHistory, type Observation } from '../../../core/model/types.js';
import { areCommitsInTwoZones, isInOtherZone, zoneOf } from '../../../core/model/zones.js';
import { resolveDesiredSync } from '../../../core/replication/sync-plan.js';
import { failureText } from '../../connection/failure-text.js';
import {
  answeringNodes,
  answerOf,
  type ClusterPoll,
  holdsCommits,
  masterOf,
  workerStateOf,
} from '../../polls/cluster-poll.js';
import { syncModeOf } from '../../polls/durability.js';
import { needsTwoZones, nodeNamesOf } from '../../polls/zones.js';
import type { Advice } from '../finding.js';
import { replayObstacles } from '../forecast/obstacles.js';

/** One entry for each known cause, or one for an unknown cause. Empty while commits are not held. */
export function heldCommitsOf(cluster: ClusterPoll): readonly Advice[] {
  const strict = strictWaitOf(cluster) ?? degradeWaitOf(cluster) ?? fencingWaitOf(cluster);
  if (strict !== null) return [strict];
  if (!holdsCommits(cluster)) return [];
  const { master } = cluster.registry;
  const isFollowed = streamsToMajority(cluster);
  const text = isFollowed
    ? `commits on ${master} wait: they are held until its worker has changed the synchronous set or the epoch`
    : `commits on ${master} wait: fewer than a majority of the nodes stream from it`;
  const rejoining = cluster.nodes
    .filter(
      ({ voter, poll }) => poll.kind === 'silent' && workerStateOf(cluster, voter.name)?.name === 'rejoining',
    )
    .map(({ voter }) => voter.name);
  const unreachable = cluster.nodes.flatMap(({ voter, poll }) =>
    poll.kind === 'silent' && !rejoining.includes(voter.name)
      ? [`${voter.name} (${failureText(poll.failure)})`]
      : [],
  );
  const causes = [
    ...otherWalCause(cluster),
    ...replayObstacles(cluster),
    ...rejoining.map((name) => ({
      text: `${name} is being rewound or copied`,
      fix: `wait until it streams; the log of its worker shows the progress`,
    })),
    ...awaitingRejoin(cluster).map((name) => ({
      text: `${name} has to be rewound or copied before it can stream`,
      fix: `the worker of ${name} does that: check its log, and start it if it is not running`,
    })),
    ...(unreachable.length === 0
      ? []
      : [
          {
            text: `${unreachable.join(', ')} cannot be reached`,
            fix: 'bring back the missing servers',
          },
        ]),
  ];
  if (causes.length > 0) return causes.map((cause) => ({ text: `${text}; ${cause.text}`, fix: cause.fix }));
  const errors = answeringNodes(cluster).flatMap(({ voter, poll }) =>
    poll.streamingError ? [`${voter.name}: ${poll.streamingError}`] : [],
  );
  if (isFollowed && errors.length === 0)
    return [{ text, fix: `that takes a moment; if it lasts, see the log of the worker of ${master}` }];
  const fix = `restore replication (${errors.join('; ') || 'no worker reports an error: see the PostgreSQL logs of the standbys'})`;
  return [{ text, fix }];
}

function otherWalCause({ otherWal, registry }: ClusterPoll): readonly Advice[] {
  const names = [...(otherWal?.keys() ?? [])].join(' and ');
  const text = `${registry.master} lacks WAL of ${names}`;
  return names === '' ? [] : [{ text, fix: `rescue the commits on ${names} first, and clone afterwards` }];
}

/** The master counts itself. It lists a host that has vanished until wal_sender_timeout, so a standby must answer. */
function streamsToMajority(cluster: ClusterPoll): boolean {
  const { master, voters } = cluster.registry;
  const senders = answerOf(cluster, master)?.observation.replication ?? [];
  const streams = (name: string) =>
    answerOf(cluster, name) !== null && senders.some((row) => row.name === name && row.state === 'streaming');
  const nodes = voters.filter(({ kind }) => kind === 'node');
  return 2 * nodes.filter(({ name }) => name === master || streams(name)).length > nodes.length;
}

function awaitingRejoin({ nodes, registry }: ClusterPoll): readonly string[] {
  const master = answerOf({ nodes }, registry.master)?.observation;
  return nodes.flatMap(({ voter, poll }) =>
    master !== undefined &&
    poll.kind === 'answered' &&
    voter.kind === 'node' &&
    needsRewindOrCopy(poll.observation, master)
      ? [voter.name]
      : [],
  );
}

/** Null unless a strict mode makes commits wait for a standby that does not stream. */
export function strictWaitOf(cluster: ClusterPoll): Advice | null {
  return zoneWaitOf(cluster) ?? standbyWaitOf(cluster);
}

/** The master lists a host that has vanished until wal_sender_timeout. */
function isConfirming(cluster: ClusterPoll, master: Observation, name: string): boolean {
  return master.replication.some(
    (sender) =>
      sender.name === name &&
      isOnThisHistory(sender) &&
      (answerOf(cluster, name) !== null || (sender.flushLsn ?? 0n) >= master.received),
  );
}

/** Going on with fewer standbys is a change of the cluster state, which a majority must store. */
function canShrinkSet(cluster: ClusterPoll, observation: Observation): boolean {
  const { master, voters } = cluster.registry;
  const keepers = voters.filter(
    ({ name, kind }) => name === master || kind === 'witness' || isConfirming(cluster, observation, name),
  );
  return voters.length <= 2 || 2 * keepers.length > voters.length;
}

/** Null unless zone_mode = strict makes commits wait. */
export function zoneWaitOf(cluster: ClusterPoll): Advice | null {
  const { registry } = cluster;
  const { master, syncMembers } = registry;
  const observation = masterOf(cluster)?.observation;
  if (observation === undefined || !needsTwoZones(cluster, master)) return null;
  const away = nodeNamesOf(registry).filter((name) => isInOtherZone(registry, master, name));
  const confirming = away.filter((name) => isConfirming(cluster, observation, name));
  const isServed = confirming.some((name) => syncMembers.includes(name));
  if (areCommitsInTwoZones(registry) === true ? isServed : observation.names !== holdNames) return null;
  const remedy =
    zoneOf(registry, master) === null
      ? `give ${master} a zone`
      : away.length === 0
        ? 'add a node in another zone'
        : confirming.length === 0
          ? `restore replication to ${away.join(' or ')}`
          : `make synchronous_standby_names wait for ${away.join(' or ')}`;
  const isAlone = !nodeNamesOf(registry).some((name) => isConfirming(cluster, observation, name));
  const also = isAlone && syncModeOf(cluster) === 'strict' ? ' pg_keeper.sync_mode=auto' : '';
  return {
    text: `commits on ${master} wait: zone_mode is strict, and no standby in another zone confirms them`,
    fix: canShrinkSet(cluster, observation)
      ? `${remedy}, or go on in one zone: pgkeeper set pg_keeper.zone_mode=auto${also}`
      : remedy,
  };
}

function standbyWaitOf(cluster: ClusterPoll): Advice | null {
  const { master, syncWish, syncWished, syncNeeded, syncMembers, nodes } = cluster.registry;
  const observation = answerOf(cluster, master)?.observation;
  if (observation?.inRecovery !== false || syncModeOf(cluster) !== 'strict') return null;
  const confirms = (name: string): boolean => isConfirming(cluster, observation, name);
  // The list may name only clients that are not nodes.
  if (syncWished === 0 && observation.replication.some(({ priority }) => priority > 0)) return null;
  if (syncNeeded === 0 ? observation.names === '' : syncMembers.some(confirms)) return null;
  const desiredSync = resolveDesiredSync(syncWish, master ?? '', null, nodes);
  const listed = desiredSync.kind === 'desired-sync' ? desiredSync.members : [];
  const remedy =
    listed.length === 0
      ? 'add a standby that synchronous_standby_names lists'
      : `restore replication to ${listed.join(' or ')}`;
  return {
    text: `commits on ${master} wait: sync_mode is strict, and no synchronous standby is available`,
    fix: canShrinkSet(cluster, observation)
      ? `${remedy}, or go on without one: pgkeeper set pg_keeper.sync_mode=auto`
      : remedy,
  };
}

/** Null unless the master wants to go asynchronous, and still waits for a majority to store that change. */
function degradeWaitOf(cluster: ClusterPoll): Advice | null {
  const { master, syncWished, syncNeeded } = cluster.registry;
  const observation = answerOf(cluster, master)?.observation;
  if (observation?.inRecovery !== false || syncWished === 0 || syncNeeded > 0) return null;
  if (observation.names === '' || observation.names === holdNames) return null;
  return {
    text: `commits on ${master} wait: it can go on without a synchronous standby only when a majority has stored that change`,
    fix: 'restore replication to a standby',
  };
}

/** The master of two nodes gives a lost standby time to power it off (core/lease/fencing-window.ts). */
function fencingWaitOf(cluster: ClusterPoll): Advice | null {
  const { master, voters, syncNeeded } = cluster.registry;
  const waitMs = answerOf(cluster, master)?.workerSettings?.fencingWaitMs;
  if (waitMs === undefined || !areTwoNodes(voters) || syncNeeded === 0 || !holdsCommits(cluster)) return null;
  if (workerStateOf(cluster, master ?? '')?.role !== 'master') return null;
  return {
    text: `commits on ${master} wait: its standby is lost, and may be running its fencing_command`,
    fix: `bring the standby back, or wait: ${master} goes on alone within ${waitMs / 1000} s`,
  };
}
