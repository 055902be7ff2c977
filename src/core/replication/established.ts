/** Established = on a majority of the voters: flushed, as the master's pg_stat_replication shows, or in the row of a witness. */

import type { Lsn } from '../formats/lsn.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { keepersOf } from '../lease/witness.js';
import { linkOf, observe, ownLink, votersOf } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import type { Awaited, SyncRow } from '../model/effects.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import {
  failoverTimeMs,
  hasFlushed,
  isOnThisHistory,
  type Observation,
  type Registry,
} from '../model/types.js';
import { mayHaveMissedBranch } from './archive-readers.js';
import { isConfirmed } from './confirmation.js';

/** After that long with too few nodes that stream, those that must be copied first are let go. */
export const unableBoundMs = 10_000;

/** Names of the nodes that have flushed `lsn`, this master included. */
export function flushedBy(k: Keeper, lsn: Lsn): ReadonlySet<string> {
  const rows = (ownLink(k).obs?.replication ?? []).filter((row) => hasFlushed(row, lsn));
  const names = rows.map(({ name }) => name).filter((name) => !mayHaveMissedBranch(k, name));
  return new Set([k.settings.name, ...names]);
}

/** Is that node sent this server's history? */
export function isServed({ replication }: Observation, name: string): boolean {
  return replication.some((row) => row.name === name && isOnThisHistory(row));
}

/**
 * With sync off a node takes itself for left behind if a witness has a newer row than it. So whoever streams gets the row
 * first; one that has not flushed it within the bound counts as lost.
 */
export function hadItsTime(k: Keeper, lsn: Lsn, since: number, boundMs: number): boolean {
  const nodes = new Set(votersOf(k).map(({ name }) => name));
  const rows = (ownLink(k).obs?.replication ?? []).filter(({ name }) => nodes.has(name));
  return rows.every((row) => row.state !== 'streaming' || hasFlushed(row, lsn)) || k.now - since >= boundMs;
}

/** The look that shows `lsn` on a majority and on enough of the set. */
export function awaitFlush(k: Keeper, lsn: Lsn, sync: SyncRow): Awaited {
  // Witnesses that are in hand are told of the row meanwhile.
  const witnesses = heldVoters(k).filter(({ kind }) => kind === 'witness').length;
  const standbys = neededVotes(k) - 1 - witnesses;
  return { kind: 'flushed', lsn, count: Math.max(standbys, sync.needed) };
}

/** Who streams from here. Of a host that vanished the server believes so for wal_sender_timeout. */
export function namesStreaming(k: Keeper): Set<string> {
  const isSilent = (name: string) => {
    const link = linkOf(k, name);
    return (
      link !== undefined && link.session !== 'open' && k.now - link.lastAlive >= failoverTimeMs(k.settings)
    );
  };
  const follow = (ownLink(k).obs?.replication ?? []).filter(isOnThisHistory);
  return new Set(follow.map(({ name }) => name).filter((name) => !isSilent(name)));
}

/**
 * Do enough nodes stream from here, whatever they have flushed yet? A node whose log went on beyond the point where this
 * history left its own keeps its connection, asks again and again, and gets nowhere: it never shows as streaming.
 */
export function canEstablish(k: Keeper): boolean {
  const names = namesStreaming(k).add(k.settings.name);
  const held = new Set(heldVoters(k).map((voter) => voter.name));
  const able = votersOf(k).filter(({ kind, name }) => (kind === 'node' ? names : held).has(name));
  return able.length >= neededVotes(k);
}

/** Judged by rows asked for after `since`, so that an old look cannot establish a new write. */
export function isEstablished(k: Keeper, lsn: Lsn, since: number, row: Registry): boolean {
  const link = ownLink(k);
  if (link.obs === null || link.obsAt < since) return false;
  const flushed = flushedBy(k, lsn);
  const nodes = votersOf(k).filter((voter) => voter.kind === 'node' && flushed.has(voter.name));
  return nodes.length + keepersOf(k, row).length >= neededVotes(k);
}

/** Every version of the row seen here is on its way to a majority or there. */
export function trackEstablished(k: Keeper, turn: Turn, m: Master, obs: Observation): void {
  const own = ownLink(k);
  const version = obs.registry?.version ?? -1;
  if (version !== m.establishedVersion && m.pending?.version !== version) {
    m.pending = { version, lsn: obs.received, since: own.obsDoneAt, flushedAt: null };
  }
  if (m.pending === null) return;
  if (obs.registry !== null && isEstablished(k, m.pending.lsn, m.pending.since, obs.registry)) {
    if (!isConfirmed(k, turn, m.pending)) return;
    m.establishedVersion = m.pending.version;
    m.establishedLsn = m.pending.lsn;
    m.establishedVoters = JSON.stringify(obs.registry.voters);
    m.pending = null;
    return;
  }
  observe(k, turn, own, 20);
}

/** The row that this master reads on its own server (hadItsTime). */
export function mayWitnessesHave(k: Keeper, { pending }: Master): boolean {
  if (pending === null || (k.registry?.syncWished ?? 0) > 0) return true;
  return hadItsTime(k, pending.lsn, pending.since, failoverTimeMs(k.settings));
}
