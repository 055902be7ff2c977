/** Promotions that no row tells of, as the master of before meets them: they never got one, or its voters have lost theirs. */

import { isPointedAt } from '../detection/following.js';
import { hasOwnWal } from '../history/own-wal.js';
import { hasNewerQuorums, hasUnrecordedPromotion, isLostPromotion, isSettled } from '../history/ranking.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { remembers, rowInForce } from '../lease/witness.js';
import { linkOf, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import type { Keeper } from '../model/state.js';
import { compareRegistry, type Observation, type Registry, type Voter } from '../model/types.js';

/**
 * Has that node followed such a promotion, and is this one the master of the row in force, with its data? With sync wished nothing was
 * acknowledged on that branch, or somebody of this majority had its row. So it does not count as ahead, though its timeline is the later one:
 * its server votes, gets the ballot alone, and is copied from here. The promoted one may be unable to lead for good: it branched off before
 * the end of a member of R, or has removed WAL that one needs.
 */
function isOvertaken(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).obs;
  const { registry } = k;
  if (ours === null || registry === null || registry.master !== k.settings.name) return false;
  if (registry.syncWished === 0 || ours.registry?.epoch !== registry.epoch) return false;
  if (hasUnrecordedPromotion(ours) || !isSettled(ours)) return false;
  // The promotion was judged by their row: with sync off it acknowledged at once.
  if (theirs.registry === null || theirs.registry.syncWished === 0 || theirs.registry.epoch > registry.epoch)
    return false;
  // What people changed there before it had its row (add_node, pause) is committed, and may be on a majority.
  if (compareRegistry(theirs.registry, ours.registry) > 0 && !isOnNoMajority(k, theirs.registry))
    return false;
  return hasUnrecordedPromotion(theirs) && isSettled(theirs) && theirs.timeline > ours.timeline;
}

/** Voters that were looked at with their votes in hand, and have replayed all they have, show that a majority has not got that row. */
function isOnNoMajority(k: Keeper, row: Registry): boolean {
  const without = heldVoters(k).filter(({ name }) => {
    const link = linkOf(k, name);
    if (!link?.vote || !link.obs?.registry || !seenSince(link, link.vote.grantedAt)) return false;
    return isSettled(link.obs) && compareRegistry(link.obs.registry, row) < 0;
  });
  return without.length >= neededVotes(k);
}

/** A branch that nobody has to wait for, catch up with or spare, though it may look longer than this node's log. */
export function leadsNowhere(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).obs;
  return (
    ours !== null && (isLostPromotion(theirs, ours) || hasOwnWal(theirs, ours) || isOvertaken(k, theirs))
  );
}

/** Its branch is passed by, but not the row from before that branch: it may be established, and that node the only one of this majority to have it. */
export function hidesNewerRow(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).obs;
  if (!ours?.registry || theirs.registry === null) return false;
  const row = rowInForce(k, ours.registry);
  // A later timeline makes this log the one that is ahead, though somebody may have made it in psql while the master went on.
  if (hasUnrecordedPromotion(ours) && hasNewerQuorums(theirs, row)) return true;
  return compareRegistry(theirs.registry, row) > 0 && leadsNowhere(k, theirs);
}

/** On a timeline that this node lacks, and not one that leads nowhere. */
export function hasLaterTimeline(k: Keeper, theirs: Observation): boolean {
  return theirs.timeline > (ownLink(k).obs?.timeline ?? 0) && !leadsNowhere(k, theirs);
}

/** A promotion without a row, which this node lacks and may have to wait for. */
export function isUnfinishedAhead(k: Keeper, theirs: Observation): boolean {
  return hasUnrecordedPromotion(theirs) && hasLaterTimeline(k, theirs);
}

/**
 * The master of before has a majority, and among it such a promotion with a change of the registry. The votes that are left can be had,
 * once whoever stands beside this node gives up, and may show that no majority has that change.
 */
export function needsMoreVotes(k: Keeper): boolean {
  if (k.registry?.master !== k.settings.name) return false;
  const links = votersOf(k).map(({ name }) => linkOf(k, name));
  const isAhead = links.some((link) => link?.vote && link.obs && isUnfinishedAhead(k, link.obs));
  return isAhead && links.some((link) => link?.session === 'open' && link.vote === null);
}

/** Who has no row any more tells nothing of later epochs. A standby that is still pointed here does, while its row is locked: no election has counted it. */
export function tellsOfEpochs(k: Keeper, voter: Voter): boolean {
  const obs = linkOf(k, voter.name)?.obs;
  const self = voterNamed(k, k.settings.name);
  return remembers(k, voter) || (obs?.inRecovery === true && self !== undefined && isPointedAt(obs, self));
}
