/**
 * Handles standbys with a restore_command. The old master may have archived the segment in which the new
 * timeline forks. PostgreSQL then replays that segment to its end, and streams the next one from the new
 * master (P40). Such a standby reports WAL as flushed that it can never replay, and pg_stat_replication shows
 * nothing odd. Only the promotion id in the standby's cluster state proves that it took the right branch.
 */

import { hasUnrecordedPromotion } from '../history/ranking.js';
import { linkOf, observe, ownLink } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import type { Keeper } from '../model/state.js';
import type { Observation } from '../model/types.js';

/**
 * True while the standby's flush position cannot be trusted. A standby that was never polled is assumed to be
 * configured like this server.
 */
export function mayHaveMissedBranch(k: Keeper, name: string): boolean {
  const theirs = linkOf(k, name)?.observation;
  if ((theirs ?? ownLink(k).observation)?.readsArchive !== true) return false;
  return theirs?.registry?.promotionId !== k.registry?.promotionId;
}

/** Polls the archive readers that stream from here until they show this master's promotion. */
export function watchArchiveReaders(k: Keeper, turn: Turn, everyMs: number): void {
  for (const { name } of ownLink(k).observation?.replication ?? []) {
    const link = linkOf(k, name);
    if (link !== undefined && mayHaveMissedBranch(k, name)) observe(k, turn, link, everyMs);
  }
}

/**
 * True if the standby has WAL of a timeline whose cluster state it has not replayed, and nothing holds up its
 * replay. If that lasts, the standby has missed the fork.
 */
export function mayNeverSettle(observation: Observation): boolean {
  return (
    observation.readsArchive &&
    observation.readToEnd &&
    !observation.replayHeldUp &&
    hasUnrecordedPromotion(observation)
  );
}
