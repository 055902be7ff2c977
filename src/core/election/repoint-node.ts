/**
 * Re-points one node whose vote the candidate holds, unblocks its replay, and waits until it streams from the
 * candidate. A node of another history gets only the ballot. A node that is still writable gets the commit
 * hold.
 */

import { followConninfo, mustStopFirst, nowhereConninfo } from '../detection/following.js';
import { replicationConninfo } from '../detection/replication-host.js';
import { addressOf } from '../detection/suspicion.js';
import { hasOtherWal, walVerdict } from '../detection/wal-comparison.js';
import { ballotText, type Origin } from '../history/ballot.js';
import {
  hasUnrecordedPromotion,
  isOtherHistory,
  isSettled,
  originsToKeep,
  unfinishedOf,
} from '../history/ranking.js';
import { linkOf, observe, ownLink } from '../links/links.js';
import { send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import { holdNames, type Observation, type Voter } from '../model/types.js';
import { isRepointed } from './election-round.js';
import { hasStreamStopped, helpReplay, mayUnderreportWal, stopFirst } from './stopping.js';

export function repointNode(
  k: Keeper,
  turn: Turn,
  e: Election,
  voter: Voter,
  self: Voter,
  pointing: boolean,
): void {
  const link = linkOf(k, voter.name);
  const own = ownLink(k).observation;
  if (
    link?.observation === undefined ||
    link.observation === null ||
    own === null ||
    e.frozen.has(voter.name)
  )
    return;
  if (!link.observation.inRecovery) return holdLeftover(k, turn, e, link);
  if (!e.sentTo.pointed.has(voter.name)) {
    if (walVerdict(link, own) === 'asking') return;
    if (mustStopFirst(link.observation, e.epoch)) return stopFirst(k, turn, e, link, link.observation, voter);
    if (mayUnderreportWal(link, link.observation, e.epoch)) return awaitReplay(k, turn, e, link);
    if (hasMoreUnreplayed(link.observation, own)) return awaitReplay(k, turn, e, link);
    if (mayTurnAtFork(link.observation, own)) return awaitReplay(k, turn, e, link);
    if (pointing && hasStreamStopped(k, turn, link))
      pointAtSelf(k, turn, e, link, link.observation, own, voter, self);
    return;
  }
  if (link.observation.ballot === e.epoch) e.balloted.add(voter.name);
  if (isRepointed(link, self, e.epoch)) {
    e.frozen.add(voter.name);
    return;
  }
  if (helpReplay(k, turn, e, link)) return;
  const address = addressOf(replicationConninfo(self));
  observe(k, turn, link, 3, address === null ? undefined : { kind: 'streaming', ...address });
}

/**
 * True if the node has more WAL than this one and has not replayed it. Once re-pointed, it might report no
 * more than this node has (P45), so the candidate streams the difference first. The node need not have a
 * ballot for this to happen: its master may have been re-elected without its vote.
 */
function hasMoreUnreplayed(observation: Observation, own: Observation): boolean {
  return observation.received > own.received && !isSettled(observation);
}

/**
 * True if this node is on a later, unrecorded timeline, and the other node has WAL left to replay. Some of that WAL
 * may lie beyond the fork. PostgreSQL refuses the timeline only once replay has passed the fork (P45).
 */
function mayTurnAtFork(observation: Observation, local: Observation): boolean {
  return hasUnrecordedPromotion(local) && local.timeline > observation.timeline && !isSettled(observation);
}

function awaitReplay(k: Keeper, turn: Turn, e: Election, link: Link): void {
  if (!helpReplay(k, turn, e, link)) observe(k, turn, link, 20);
}

/**
 * The origins for a follower's new ballot: its own unrecorded promotion, or else the one it is about to
 * receive from this node, and any promotion that it was asked for itself.
 */
function originsOfFollower(observation: Observation, own: Observation): readonly Origin[] {
  const kept = originsToKeep(observation);
  const unfinished = unfinishedOf(own);
  return unfinished === null || unfinishedOf(observation) !== null ? kept : [unfinished, ...kept];
}

/**
 * A node of another history gets only the ballot. It must not stream from here, but later elections must see
 * that this one took place.
 */
function pointAtSelf(
  k: Keeper,
  turn: Turn,
  e: Election,
  link: Link,
  observation: Observation,
  own: Observation,
  voter: Voter,
  self: Voter,
): void {
  const other = isOtherHistory(observation, own);
  if (other && !isSettled(observation)) return awaitReplay(k, turn, e, link);
  const conninfo =
    other || hasOtherWal(link, own)
      ? nowhereConninfo(voter, observation.primaryConninfo, ballotText(e.epoch, originsToKeep(observation)))
      : followConninfo(
          voter,
          observation.primaryConninfo,
          self,
          ballotText(e.epoch, originsOfFollower(observation, own)),
          own.primaryConninfo,
        );
  if (!send(k, turn, link, { kind: 'follow', conninfo, slots: own.slots ?? [] })) return;
  e.sentTo.pointed.add(voter.name);
}

/**
 * Sets the commit hold on a server of an older epoch that is still writable. That server follows nobody and
 * does not count as re-pointed.
 */
function holdLeftover(k: Keeper, turn: Turn, e: Election, link: Link): void {
  if (link.observation?.names === holdNames || e.sentTo.pointed.has(link.voter)) return;
  if (send(k, turn, link, { kind: 'set-names', names: holdNames })) e.sentTo.pointed.add(link.voter);
}
