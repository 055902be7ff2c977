/**
 * A cluster state is established when a majority of the voters has it. A node has it when the master's
 * pg_stat_replication shows it flushed, and a witness when it has stored it.
 */

import { streamsFrom } from '../detection/suspicion.js';
import type { Lsn } from '../formats/lsn.js';
import { matchesNodeName } from '../formats/worker-names.js';
import { needsRewindOrCopy } from '../history/ranking.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { witnessesStoring } from '../lease/witness.js';
import { linkOf, observe, ownLink, voterNamed, votersOf } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import type { Awaited, SyncState } from '../model/effects.js';
import type { Master } from '../model/master-state.js';
import { isInMaintenance } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import {
  failoverTimeMs,
  hasFlushed,
  isOnThisHistory,
  type Observation,
  type Registry,
  type Voter,
} from '../model/types.js';
import { mayHaveMissedBranch } from './archive-readers.js';
import { isConfirmed } from './confirmation.js';

/**
 * After this long with too few streaming nodes, the master frees the votes for a rejoin, and then re-points the
 * nodes. A standby that can follow reconnects within PostgreSQL's default wal_retrieve_retry_interval.
 * With sync off, a master that is cut off should rather lose its lease and be fenced, so it waits longer.
 */
export function unableTimeoutMs({ registry }: Keeper): number {
  return (registry?.syncWished ?? 0) > 0 ? 5000 : 10_000;
}

/** Names of the nodes that have flushed `lsn`, this master included. */
export function flushedBy(k: Keeper, lsn: Lsn): ReadonlySet<string> {
  const rows = (ownLink(k).observation?.replication ?? []).filter((row) => hasFlushed(row, lsn));
  const names = rows.map(({ name }) => name).filter((name) => !mayHaveMissedBranch(k, name));
  return new Set([k.settings.name, ...names]);
}

/** Does this server send its own history to that node? */
export function isServed({ replication }: Observation, name: string): boolean {
  return replication.some((row) => row.name === name && isOnThisHistory(row));
}

/**
 * True once every streaming node has flushed `lsn`, or `timeoutMs` has passed and the rest count as lost. With
 * sync off, a node considers itself left behind if a witness has a newer cluster state. So streaming nodes
 * get each cluster state before the witnesses do.
 */
export function isFlushedOrTimedOut(k: Keeper, lsn: Lsn, since: number, timeoutMs: number): boolean {
  const nodes = new Set(votersOf(k).map(({ name }) => name));
  const rows = (ownLink(k).observation?.replication ?? []).filter(({ name }) => nodes.has(name));
  return rows.every((row) => row.state !== 'streaming' || hasFlushed(row, lsn)) || k.now - since >= timeoutMs;
}

/** The condition for a poll that waits until `lsn` is on a majority and on enough members of R. */
export function awaitFlush(k: Keeper, lsn: Lsn, sync: SyncState): Awaited {
  // Held witnesses are sent the cluster state meanwhile.
  const witnesses = heldVoters(k).filter(({ kind }) => kind === 'witness').length;
  const standbys = neededVotes(k) - 1 - witnesses;
  return { kind: 'flushed', lsn, count: Math.max(standbys, sync.needed) };
}

/**
 * The nodes that stream from here. Skips a host that vanished, which the server lists until
 * wal_sender_timeout.
 */
export function namesStreaming(k: Keeper): Set<string> {
  const isSilent = (name: string) => {
    const link = linkOf(k, name);
    return (
      link !== undefined && link.session !== 'open' && k.now - link.lastAlive >= failoverTimeMs(k.settings)
    );
  };
  const follow = (ownLink(k).observation?.replication ?? []).filter(isOnThisHistory);
  return new Set(follow.map(({ name }) => name).filter((name) => !isSilent(name)));
}

/**
 * Do enough nodes stream from here, whatever they have flushed so far? A node with WAL beyond the fork point
 * keeps its connection and retries in vain. It never shows as streaming.
 */
export function canEstablish(k: Keeper): boolean {
  const names = namesStreaming(k).add(k.settings.name);
  const held = new Set(heldVoters(k).map((voter) => voter.name));
  const able = votersOf(k).filter(({ kind, name }) => (kind === 'node' ? names : held).has(name));
  return able.length >= neededVotes(k);
}

/**
 * True if too few nodes stream from here, and one of them believes that it does. After a power loss of this
 * host, a standby keeps its connection until TCP or wal_receiver_timeout ends it.
 */
export function waitsOnDeadStreams(k: Keeper): boolean {
  const self = voterNamed(k, k.settings.name);
  const local = ownLink(k).observation;
  if (self === undefined || local === null || canEstablish(k)) return false;
  return heldVoters(k).some(({ name }) => {
    const observation = linkOf(k, name)?.observation;
    return (
      !!observation &&
      streamsFrom(observation, self) &&
      !local.replication.some((sender) => sender.name === name)
    );
  });
}

/**
 * True if no majority can follow before one of the held nodes is rewound or copied. That node needs its own
 * vote for the rejoin, so waiting with the votes gains nothing. `following`: the nodes that were seen to stream.
 */
export function needsRejoinFirst(k: Keeper, following: ReadonlySet<string>): boolean {
  const local = ownLink(k).observation;
  const needsRejoin = ({ name }: Voter): boolean => {
    const observation = linkOf(k, name)?.observation;
    return !!observation && local !== null && !following.has(name) && needsRewindOrCopy(observation, local);
  };
  const answering = votersOf(k).filter(({ name }) => linkOf(k, name)?.session === 'open');
  const able = answering.filter((voter) => !needsRejoin(voter));
  const willRejoin = ({ name }: Voter): boolean =>
    !isInMaintenance(k.registry, name) &&
    (linkOf(k, name)?.observation?.workers ?? []).some((worker) => matchesNodeName(worker.name, name));
  return able.length < neededVotes(k) && heldVoters(k).filter(needsRejoin).some(willRejoin);
}

/**
 * Judged only by a poll sent at or after `since`, so that an old observation cannot establish a new write.
 */
export function isEstablished(k: Keeper, lsn: Lsn, since: number, clusterState: Registry): boolean {
  const link = ownLink(k);
  if (link.observation === null || link.observedAt < since) return false;
  const flushed = flushedBy(k, lsn);
  const nodes = votersOf(k).filter((voter) => voter.kind === 'node' && flushed.has(voter.name));
  return nodes.length + witnessesStoring(k, clusterState).length >= neededVotes(k);
}

/** Tracks each version of the local cluster state from pending to established. */
export function trackEstablished(k: Keeper, turn: Turn, m: Master, observation: Observation): void {
  const own = ownLink(k);
  const version = observation.registry?.version ?? -1;
  if (version !== m.establishedVersion && m.pending?.version !== version) {
    m.pending = { version, lsn: observation.received, since: own.observationDoneAt, flushedAt: null };
  }
  if (m.pending === null) return;
  if (
    observation.registry !== null &&
    isEstablished(k, m.pending.lsn, m.pending.since, observation.registry)
  ) {
    if (!isConfirmed(k, turn, m.pending)) return;
    m.establishedVersion = m.pending.version;
    m.establishedLsn = m.pending.lsn;
    m.establishedVoters = JSON.stringify(observation.registry.voters);
    m.pending = null;
    return;
  }
  observe(k, turn, own, 20);
}

/** May the witnesses be sent the master's local cluster state yet? See isFlushedOrTimedOut. */
export function mayWitnessesHave(k: Keeper, { pending }: Master): boolean {
  if (pending === null || (k.registry?.syncWished ?? 0) > 0) return true;
  return isFlushedOrTimedOut(k, pending.lsn, pending.since, failoverTimeMs(k.settings));
}
