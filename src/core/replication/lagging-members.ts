/**
 * Takes a standby that streams but stays far behind out of R, if enough others keep up. With FIRST k it slows
 * down every commit, and any election may have to wait for it. k is never lowered for this.
 *
 * Leaving R holds commits for a moment. So a standby must be behind for T before it leaves, and keep up for T
 * before it returns.
 */

import { note, type Turn } from '../links/turn.js';
import type { SyncState } from '../model/effects.js';
import type { Master } from '../model/master-state.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, isOnThisHistory, type Observation, type Registry } from '../model/types.js';

const nearBytes = 16n * 1024n * 1024n;

/** True if the standby streams and lags so little that waiting for it under the commit hold is short. */
export function keepsUp(observation: Observation, name: string): boolean {
  return observation.replication.some(
    (row) =>
      row.name === name &&
      isOnThisHistory(row) &&
      row.flushLsn !== null &&
      observation.received - row.flushLsn < nearBytes,
  );
}

/** Call with each poll of the local server. A member that does not stream at all is left to the rule for lost ones. */
export function trackLagging(k: Keeper, turn: Turn, m: Master, observation: Observation): void {
  const isFar = (name: string) =>
    !keepsUp(observation, name) &&
    observation.replication.some((row) => row.name === name && isOnThisHistory(row));
  for (const name of k.registry?.syncMembers ?? [])
    if (!m.lagging.has(name) && isFar(name))
      m.lagging.set(name, { isBehind: false, contradictedSince: null });
  for (const [voter, lagging] of m.lagging) {
    const isContradicted = lagging.isBehind ? keepsUp(observation, voter) : isFar(voter);
    lagging.contradictedSince = isContradicted ? (lagging.contradictedSince ?? k.now) : null;
    const forMs = Math.round(k.now - (lagging.contradictedSince ?? k.now));
    if (forMs >= failoverTimeMs(k.settings)) {
      lagging.isBehind = !lagging.isBehind;
      lagging.contradictedSince = null;
      note(k, turn, lagging.isBehind ? 'standby-behind' : 'standby-caught-up', { voter, forMs });
    }
    if (!lagging.isBehind && lagging.contradictedSince === null) m.lagging.delete(voter);
  }
}

/** The desired set without the lagging standbys that it does not need. */
export function withoutLagging(
  m: Master,
  observation: Observation,
  registry: Registry,
  desired: SyncState,
): SyncState {
  if (m.lagging.size === 0 || desired.needed === 0) return desired;
  const others = desired.members.filter((name) => m.lagging.get(name)?.isBehind !== true);
  if (others.length < desired.needed) return desired;
  // Commits are held until the remaining members have all WAL, so those must be near now.
  const canTakeOver = others.filter((name) => keepsUp(observation, name)).length >= desired.needed;
  const stays = (name: string) =>
    !canTakeOver || (registry.syncMembers.includes(name) && keepsUp(observation, name));
  return { ...desired, members: desired.members.filter((name) => others.includes(name) || stays(name)) };
}
