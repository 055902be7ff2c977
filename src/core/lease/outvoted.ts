/** Ballots above the master's epoch: did another node win an election while this master's votes were lost? */
import { linkOf, observe, seenSince, votersOf } from '../links/links.js';
import { due, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';
import { type Observation, pollDeadlineMs } from '../model/types.js';
import { heldLinks, isNewlyHeld, isVoteGood, neededVotes } from './lease.js';

/**
 * A ballot above the present epoch: whoever fought for that epoch is in the majority that elected this master, with votes
 * and rows, so nothing can come of it any more.
 */
export function isOutvoted(k: Keeper, obs: Observation): boolean {
  return obs.ballot > (k.registry?.epoch ?? 0);
}

/**
 * A voter that has such a ballot, by a look since its vote is held: before that nothing is changed there. Of several the one that was seen last:
 * looks that show one ballot to be left over say nothing of an election after them.
 */
export function outvotedBy(k: Keeper): Link | undefined {
  let last: Link | undefined;
  // In every turn of a master: what is hardly ever so is asked first.
  for (const { name } of votersOf(k)) {
    const link = linkOf(k, name);
    if (link === undefined || !showsHigherBallot(k, link) || !isVoteGood(k, link)) continue;
    if (last === undefined || link.obsDoneAt > last.obsDoneAt) last = link;
  }
  return last;
}

function showsHigherBallot(k: Keeper, link: Link): boolean {
  return link.obs !== null && isOutvoted(k, link.obs) && !isNewlyHeld(link);
}

/**
 * Is that ballot left over from an election that came to nothing? Whoever was promoted had it on a majority before. So nobody was, if a
 * majority shows none such by looks since then, on the sessions that hold their votes. Null = not known yet.
 */
export function isLeftOver(k: Keeper, turn: Turn, fought: Link): boolean | null {
  const since = fought.obsDoneAt;
  const others = heldLinks(k).filter((link) => !showsHigherBallot(k, link));
  const awaited = others.filter((link) => !seenSince(link, since));
  const without = others.filter(
    (link) => seenSince(link, since) && link.obs !== null && !isOutvoted(k, link.obs),
  );
  if (without.length >= neededVotes(k)) return true;
  for (const link of awaited) observe(k, turn, link, 0);
  const isLate = due(k, turn, since + pollDeadlineMs(k.settings));
  return awaited.length === 0 || isLate ? false : null;
}
