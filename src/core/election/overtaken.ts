/**
 * How a former master treats promotions that no cluster state records. Either the promotion never wrote one,
 * or the voters have lost theirs.
 */

import { isPointedAt } from '../detection/following.js';
import { hasOwnWal } from '../history/own-wal.js';
import { hasNewerQuorums, hasUnrecordedPromotion, isLostPromotion, isSettled } from '../history/ranking.js';
import { heldVoters, neededVotes } from '../lease/lease.js';
import { clusterStateInForce, hasStoredState } from '../lease/witness.js';
import { linkOf, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import type { Keeper } from '../model/state.js';
import { compareRegistry, type Observation, type Registry, type Voter } from '../model/types.js';

/**
 * True if the other node followed an unrecorded promotion, and this node is the master of the cluster state
 * in force and has its data.
 *
 * With sync desired, nothing was acknowledged on that branch: otherwise a voter of this majority would have
 * its cluster state. So the other node is not ahead, although its timeline is later. It votes, gets only the
 * ballot, and is copied from here.
 *
 * Waiting for the promoted server is no alternative, because it may never be able to lead. It may have forked
 * before the end of the WAL of a member of R, or removed WAL that a member needs.
 */
function isOvertaken(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).observation;
  const { registry } = k;
  if (ours === null || registry === null || registry.master !== k.settings.name) return false;
  if (registry.syncWished === 0 || ours.registry?.epoch !== registry.epoch) return false;
  if (hasUnrecordedPromotion(ours) || !isSettled(ours)) return false;
  // The promotion went by the other node's cluster state. With sync off, it acknowledged commits at once.
  if (theirs.registry === null || theirs.registry.syncWished === 0 || theirs.registry.epoch > registry.epoch)
    return false;
  // An operator's change on that branch (add_node, pause) is committed even before the epoch is written, and
  // may be on a majority.
  if (compareRegistry(theirs.registry, ours.registry) > 0 && !isOnNoMajority(k, theirs.registry))
    return false;
  return hasUnrecordedPromotion(theirs) && isSettled(theirs) && theirs.timeline > ours.timeline;
}

/**
 * True if a majority lacks that cluster state. A voter counts only if it has replayed all its WAL, and was
 * polled while this worker held its vote.
 */
function isOnNoMajority(k: Keeper, clusterState: Registry): boolean {
  const without = heldVoters(k).filter(({ name }) => {
    const link = linkOf(k, name);
    if (!link?.vote || !link.observation?.registry || !seenSince(link, link.vote.grantedAt)) return false;
    return isSettled(link.observation) && compareRegistry(link.observation.registry, clusterState) < 0;
  });
  return without.length >= neededVotes(k);
}

/**
 * True for a branch that no candidate has to wait for, catch up with or preserve, even if it seems longer
 * than this node's WAL.
 */
export function leadsNowhere(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).observation;
  return (
    ours !== null && (isLostPromotion(theirs, ours) || hasOwnWal(theirs, ours) || isOvertaken(k, theirs))
  );
}

/**
 * The election may pass over a node's branch, but not a newer cluster state from before that branch. That
 * state may be established, and the node may be the only one of this majority that has it.
 */
export function hidesNewerClusterState(k: Keeper, theirs: Observation): boolean {
  const ours = ownLink(k).observation;
  if (!ours?.registry || theirs.registry === null) return false;
  const clusterState = clusterStateInForce(k, ours.registry);
  // A later timeline puts this node ahead, but it may be a manual promotion while the master went on.
  if (hasUnrecordedPromotion(ours) && hasNewerQuorums(theirs, clusterState)) return true;
  return compareRegistry(theirs.registry, clusterState) > 0 && leadsNowhere(k, theirs);
}

/** True if the other node is on a timeline that this node lacks and cannot pass over. */
export function hasLaterTimeline(k: Keeper, theirs: Observation): boolean {
  return theirs.timeline > (ownLink(k).observation?.timeline ?? 0) && !leadsNowhere(k, theirs);
}

/** True if the other node has an unrecorded promotion that this node lacks and may have to wait for. */
export function isUnfinishedAhead(k: Keeper, theirs: Observation): boolean {
  return hasUnrecordedPromotion(theirs) && hasLaterTimeline(k, theirs);
}

/**
 * True if this node is the former master, and one of the voters it holds has an unrecorded promotion that
 * changed the registry. The remaining votes become free when the competing candidate gives up. They may show
 * that the change is not on a majority.
 */
export function needsMoreVotes(k: Keeper): boolean {
  if (k.registry?.master !== k.settings.name) return false;
  const links = votersOf(k).map(({ name }) => linkOf(k, name));
  const isAhead = links.some(
    (link) => link?.vote && link.observation && isUnfinishedAhead(k, link.observation),
  );
  return isAhead && links.some((link) => link?.session === 'open' && link.vote === null);
}

/**
 * True if the voter would show a later epoch. One that has lost its cluster state would not. A standby that
 * still points here counts even while its cluster state is locked, because no other election has counted it.
 */
export function wouldShowLaterEpoch(k: Keeper, voter: Voter): boolean {
  const observation = linkOf(k, voter.name)?.observation;
  const self = voterNamed(k, k.settings.name);
  return (
    hasStoredState(k, voter) ||
    (observation?.inRecovery === true && self !== undefined && isPointedAt(observation, self))
  );
}
