/**
 * Standbys with a restore_command. Where the master of before has archived the file in which the new timeline branches off, PostgreSQL replays
 * that one to its end, and then streams the next file from the new master (P40). Such a standby says that it has flushed what it can never
 * replay, and pg_stat_replication shows nothing odd: only the promotion in its own registry row tells that it took the right branch.
 */

import { hasUnrecordedPromotion } from '../history/ranking.js';
import { linkOf, observe, ownLink } from '../links/links.js';
import type { Turn } from '../links/turn.js';
import type { Keeper } from '../model/state.js';
import type { Observation } from '../model/types.js';

/** What it says it has flushed counts for nothing yet. One that was not looked at is taken to be set up like this server. */
export function mayHaveMissedBranch(k: Keeper, name: string): boolean {
  const theirs = linkOf(k, name)?.obs;
  if ((theirs ?? ownLink(k).obs)?.readsArchive !== true) return false;
  return theirs?.registry?.promotionId !== k.registry?.promotionId;
}

/** Looks at those that stream from here, until they show the promotion. */
export function watchArchiveReaders(k: Keeper, turn: Turn, everyMs: number): void {
  for (const { name } of ownLink(k).obs?.replication ?? []) {
    const link = linkOf(k, name);
    if (link !== undefined && mayHaveMissedBranch(k, name)) observe(k, turn, link, everyMs);
  }
}

/** It has WAL of a timeline whose row it has not replayed, and nothing holds replay up. Where that lasts it has missed the branch. */
export function mayNeverSettle(obs: Observation): boolean {
  return obs.readsArchive && obs.readToEnd && !obs.replayHeldUp && hasUnrecordedPromotion(obs);
}
