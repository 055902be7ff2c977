/**
 * Detects a former master that lacks some of its own WAL.
 *
 * The former master stands in for every member of R, because it has all commits that it acknowledged (I11).
 * That is false if it came back as a standby from a backup. The loss shows only until it has caught up, so
 * the worker remembers it for the epoch.
 */

import { hasOwnWal } from '../history/own-wal.js';
import { hasUnrecordedPromotion } from '../history/ranking.js';
import { masterLink, seenSince } from '../links/links.js';
import type { Keeper } from '../model/state.js';
import { hasStream, type Observation } from '../model/types.js';

/** `standby` has replayed WAL of `former` that `former` lacks, though it has read all that is on its disk. */
export function showsLostWal(former: Observation, standby: Observation): boolean {
  if (!former.inRecovery || !former.waitsForWal || hasStream(former) || hasUnrecordedPromotion(former))
    return false;
  if (standby.replayed <= former.received || standby.timeline !== former.timeline) return false;
  const isSameHistory =
    standby.registry !== null && standby.registry.promotionId === former.registry?.promotionId;
  return standby.inRecovery && isSameHistory && !hasOwnWal(standby, former);
}

export function trackLostWal(k: Keeper): void {
  const link = masterLink(k);
  const former = link?.observation;
  if (link === undefined || former?.inRecovery !== true || !seenSince(link, link.openedAt)) return;
  for (const { observation } of k.links.values())
    if (observation !== null && showsLostWal(former, observation))
      k.masterLostWalIn = k.registry?.epoch ?? null;
}
