/** What sync_mode and max_failover_lag mean for the cluster now. Pure. */

import { holdNames, isOnThisHistory } from '../../core/model/types.js';
import { resolveWish } from '../../core/replication/sync-plan.js';
import type { Durability } from '../../postgres/reports/durability-notice.js';
import { formatBytes } from '../../text/bytes.js';
import { answered, type ClusterPoll, settingsOfNode } from './cluster-poll.js';
import type { Answered } from './server-poll.js';

interface Advice {
  readonly text: string;
  readonly mend: string;
}

function pollOf({ nodes }: ClusterPoll, name: string | null): Answered | null {
  return answered(nodes.find(({ voter }) => voter.name === name && voter.kind === 'node'));
}

/** What the node's worker reports, or else what its server has. Null for a node that does not answer. */
export function durabilityOf(cluster: ClusterPoll, name: string): Durability | null {
  const poll = pollOf(cluster, name);
  if (poll === null) return null;
  if (poll.durability) return poll.durability;
  const { syncMode = 'auto', maxFailoverLagBytes = null } = settingsOfNode(poll, name).settings ?? {};
  return { syncMode, maxFailoverLagBytes, blockingLag: null };
}

/** The master's mode is the one in force. Without a master, that of the first node that answers. */
export function syncModeOf(cluster: ClusterPoll): Durability['syncMode'] {
  const names = [cluster.registry.master ?? '', ...cluster.nodes.map(({ voter }) => voter.name)];
  return names.flatMap((name) => durabilityOf(cluster, name) ?? [])[0]?.syncMode ?? 'auto';
}

/** Null unless strict mode makes commits wait for a standby that does not stream. */
export function strictWaitOf(cluster: ClusterPoll): Advice | null {
  const { master, syncWish, syncWished, syncNeeded, syncMembers, nodes, voters } = cluster.registry;
  const observation = pollOf(cluster, master)?.observation;
  if (observation?.inRecovery !== false || syncModeOf(cluster) !== 'strict') return null;
  // The master lists a host that has vanished until wal_sender_timeout.
  const confirms = (name: string) =>
    observation.replication.some(
      (row) =>
        row.name === name &&
        isOnThisHistory(row) &&
        (pollOf(cluster, name) !== null || (row.flushLsn ?? 0n) >= observation.received),
    );
  // The list may name only clients that are not nodes.
  if (syncWished === 0 && observation.replication.some(({ priority }) => priority > 0)) return null;
  if (syncNeeded === 0 ? observation.names === '' : syncMembers.some(confirms)) return null;
  const wish = resolveWish(syncWish, master ?? '', null, nodes);
  const listed = wish.kind === 'wish' ? wish.members : [];
  const remedy =
    listed.length === 0
      ? 'add a standby that synchronous_standby_names lists'
      : `restore replication to ${listed.join(' or ')}`;
  // Going asynchronous is a change of the cluster state, which a majority must store.
  const keepers = voters.filter(({ name, kind }) => name === master || kind === 'witness' || confirms(name));
  const canGoOn = voters.length <= 2 || 2 * keepers.length > voters.length;
  return {
    text: `commits on ${master} wait: sync_mode is strict, and no synchronous standby is available`,
    mend: canGoOn ? `${remedy}, or go on without one: pgkeeper set pg_keeper.sync_mode=auto` : remedy,
  };
}

/** Null unless the master wants to go asynchronous, and still waits for a majority to store that change. */
export function degradeWaitOf(cluster: ClusterPoll): Advice | null {
  const { master, syncWished, syncNeeded } = cluster.registry;
  const observation = pollOf(cluster, master)?.observation;
  if (observation?.inRecovery !== false || syncWished === 0 || syncNeeded > 0) return null;
  if (observation.names === '' || observation.names === holdNames) return null;
  return {
    text: `commits on ${master} wait: it can go on without a synchronous standby only when a majority has stored that change`,
    mend: 'restore replication to a standby: its log shows the cause',
  };
}

/** Null unless strict mode is set in a cluster whose commits wait for no standby. */
export function strictWithoutSync(cluster: ClusterPoll): Advice | null {
  const { master, syncWished } = cluster.registry;
  const observation = pollOf(cluster, master)?.observation;
  // The setting may name standbys that are not nodes.
  const isNamed = observation?.inRecovery === false && observation.names !== '';
  if (syncWished > 0 || isNamed || syncModeOf(cluster) !== 'strict') return null;
  return {
    text: 'sync_mode = strict has no effect: synchronous replication is off, so commits wait for no standby',
    mend: 'add a standby if there is none, and set synchronous_standby_names or pg_keeper.auto_sync = on',
  };
}

/**
 * Why max_failover_lag keeps this node from being promoted, or null. Only the node's worker knows how much WAL
 * a lost master had. While the master runs, the lag is that of the best standby, from which a candidate would
 * stream the rest.
 */
export function lagBlockOf(cluster: ClusterPoll, name: string): string | null {
  const { master, syncWished } = cluster.registry;
  const { maxFailoverLagBytes: limit = null, blockingLag = null } = durabilityOf(cluster, name) ?? {};
  const last = pollOf(cluster, master)?.observation;
  if (limit === null || name === master || syncWished > 0 || last?.inRecovery === true) return null;
  const lag = last === undefined ? blockingLag : { bytes: smallestLag(cluster, last.received) };
  const setting = `max_failover_lag (${formatBytes(limit)})`;
  if (lag === null) return null;
  if (lag.bytes === null)
    return `${name} may be further behind ${master} than ${setting}: its worker does not know how much WAL ${master} had`;
  return lag.bytes > limit
    ? `${name} is ${formatBytes(lag.bytes)} behind ${master}, more than ${setting}`
    : null;
}

function smallestLag(cluster: ClusterPoll, end: bigint): number {
  const lags = cluster.nodes.flatMap(({ voter }) => {
    const observation = pollOf(cluster, voter.name)?.observation;
    return observation?.inRecovery === true ? [Number(end - observation.received)] : [];
  });
  return Math.min(...lags);
}
