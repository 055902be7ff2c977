/** Ballots above the master's epoch: did another node win an election while this master's votes were lost? */
import { linkOf, observe, seenSince, votersOf } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';
import { type Observation, pollTimeoutMs } from '../model/types.js';
import { heldLinks, isNewlyHeld, isVoteGood, neededVotes } from './lease.js';

/**
 * Whether the voter has a ballot above the current epoch. Lower ballots are harmless: their elections overlap
 * the majority that elected this master, in votes and cluster state, and can no longer succeed.
 */
export function isOutvoted(k: Keeper, observation: Observation): boolean {
  return observation.ballot > (k.registry?.epoch ?? 0);
}

/**
 * A held voter with a higher ballot, seen in a poll after its vote was granted. The worker changes nothing on
 * a voter before such a poll. Of several, returns the one seen last: polls that prove one ballot to be left
 * over say nothing about a later election.
 */
export function outvotedBy(k: Keeper): Link | undefined {
  let last: Link | undefined;
  // This runs in every step of a master, so test the rare condition first.
  for (const { name } of votersOf(k)) {
    const link = linkOf(k, name);
    if (link === undefined || !showsHigherBallot(k, link) || !isVoteGood(k, link)) continue;
    if (last === undefined || link.observationDoneAt > last.observationDoneAt) last = link;
  }
  return last;
}

function showsHigherBallot(k: Keeper, link: Link): boolean {
  return link.observation !== null && isOutvoted(k, link.observation) && !isNewlyHeld(link);
}

/**
 * Whether that ballot is left over from a failed election. A promotion requires the ballot on a majority. So
 * nobody was promoted if a majority shows no higher ballot in later polls, on the sessions that hold their
 * votes. Null = not known yet.
 */
export function isLeftOver(k: Keeper, turn: Turn, fought: Link): boolean | null {
  const since = fought.observationDoneAt;
  const others = heldLinks(k).filter((link) => !showsHigherBallot(k, link));
  const awaited = others.filter((link) => !seenSince(link, since));
  const without = others.filter(
    (link) => seenSince(link, since) && link.observation !== null && !isOutvoted(k, link.observation),
  );
  if (without.length >= neededVotes(k)) return true;
  for (const link of awaited) observe(k, turn, link, 0);
  const isLate = due(k, turn, since + pollTimeoutMs(k.settings));
  return awaited.length === 0 || isLate ? false : null;
}
