/**
 * max_failover_lag: with sync off, a candidate that lacks too much of the master's WAL is not promoted
 * automatically.
 *
 * Each worker remembers where the master's WAL ended at its last poll. A worker that does not know, for
 * example after its own restart, counts as too far behind. Otherwise a restart would lift the limit.
 */

import { masterHeardAt } from '../detection/suspicion.js';
import { hasUnrecordedPromotion } from '../history/ranking.js';
import { note, randomBetween, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import { isHandedTo } from '../model/plan.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, type Observation, type Registry } from '../model/types.js';
import { abandon } from './election-round.js';

export function ingestMasterPosition(k: Keeper, arrived: Arrived): void {
  if (arrived.answer.kind !== 'observed') return;
  const { inRecovery, registry, received } = arrived.answer.observation;
  if (arrived.voter === k.registry?.master && !inRecovery && registry !== null) {
    k.masterPosition = { promotionId: registry.promotionId, lsn: received, at: arrived.sentAt };
    k.blockingLag = null;
  } else if (k.settings.maxFailoverLagBytes !== undefined && k.masterPosition !== null) {
    // The master has gone on sending to a standby while this worker could not poll it.
    if (masterHeardAt(k, arrived) > k.masterPosition.at + failoverTimeMs(k.settings)) k.masterPosition = null;
  }
}

/** Null if unknown. A worker that has hung since its last poll cannot tell how long the master went on. */
function lagOf(
  { masterPosition: known, awakeSince }: Keeper,
  registry: Registry,
  ours: Observation,
): number | null {
  if (known === null || known.promotionId !== registry.promotionId || known.at < awakeSince) return null;
  return Number(known.lsn - ours.received);
}

/** Abandons the election if the limit forbids it. Call after the candidate has caught up with the other nodes. */
export function lagsTooFar(
  k: Keeper,
  turn: Turn,
  e: Election,
  registry: Registry,
  ours: Observation,
): boolean {
  const limit = k.settings.maxFailoverLagBytes;
  k.blockingLag = null;
  if (limit === undefined || registry.syncWished > 0 || e.cause === 'claim' || e.byOperator) return false;
  // The target of a switchover has all WAL, and an interrupted promotion has passed this check before.
  if (isHandedTo(registry, k.settings.name) || hasUnrecordedPromotion(ours)) return false;
  const bytes = lagOf(k, registry, ours);
  if (bytes !== null && bytes <= limit) return false;
  const awaited = registry.master ?? 'the master';
  const why =
    bytes === null
      ? `this worker does not know how much WAL ${awaited} had`
      : `this node lacks at least ${bytes} bytes of the WAL of ${awaited}`;
  k.blockingLag = { bytes };
  note(k, turn, 'election-lagging', { limit, lag: bytes, why, awaited });
  abandon(k, turn, e, randomBetween(k, 500, 1500), awaited);
  return true;
}
