/**
 * Ending streams under the ballot of an election that no row tells of, before a new ballot is written (following.ts). What a node gets
 * in between it would pass off as of the new election, and so would whoever follows it.
 */

import {
  followsNobody,
  hasOpenBallot,
  isStopped,
  mustStopFirst,
  stoppedConninfo,
} from '../detection/following.js';
import type { Lsn } from '../formats/lsn.js';
import { hasOwnWal } from '../history/own-wal.js';
import { forksBefore, isOtherHistory, isSettled } from '../history/ranking.js';
import { heldVoters, isNewlyHeld, meetsSync } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince } from '../links/links.js';
import { due, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import type { Observation, Voter } from '../model/types.js';
import { mayConfirmFalsely } from '../replication/earlier-timeline.js';
import { abandon, isUnderHold } from './election-round.js';
import { isUnfinishedAhead } from './overtaken.js';

/** Replay that blocks the switch of the stream is helped along after that. */
export const resumeAfterMs = 300;
/** Outside an election a node whose stream is to end is looked at so often. */
export const stoppedPollMs = 100;
const ownStopBoundMs = 3000;
/** Those that go on for longer are left as they are: a cluster must not wait for them. Before freezeBound, or nobody pointed then could follow in time. */
const othersBoundMs = 1000;

/** When each was last seen not to have stopped. */
const stoppedAfter = new WeakMap<Link, number>();
/** A receiver that was just being started does not show, and may bring something before it ends (P37). */
const restMs = 100;

export function noteNotStopped(k: Keeper, link: Link): void {
  stoppedAfter.set(link, k.now);
}

/** It was told to stop, and shows no stream: is that for good? */
export function hasComeToRest(k: Keeper, turn: Turn, link: Link): boolean {
  const restsFrom = (stoppedAfter.get(link) ?? Number.NEGATIVE_INFINITY) + restMs;
  if (link.obsAt >= restsFrom) return true;
  if (due(k, turn, restsFrom)) observe(k, turn, link, 0);
  return false;
}

/** Since when each is seen to wait for WAL at one position. */
const waits = new WeakMap<Link, { readonly replayed: Lsn; readonly since: number }>();

/**
 * Its receiver may have met the end of its timeline, in the promotion of the election whose ballot it has. The next one then shows as received only
 * what it brings itself, and replay ends there while it streams (P45). So all that is on its disk is replayed first, while it follows nobody; for a
 * moment it waits before that, too, for a receiver that fails.
 */
export function mayShowTooLittle(link: Link, obs: Observation, epoch: number): boolean {
  if (!hasOpenBallot(obs, epoch)) return false;
  if (!obs.waitsForWal) return true;
  const before = waits.get(link);
  if (before?.replayed === obs.replayed) return link.obsAt < before.since + restMs;
  waits.set(link, { replayed: obs.replayed, since: link.obsDoneAt });
  return true;
}

/** Replay that does not end is what people can do something about: it is named. */
export function whyNoMajority(k: Keeper, e: Election): string {
  const replaying = heldVoters(k).filter(({ kind, name }) => {
    const obs = linkOf(k, name)?.obs;
    return (
      kind === 'node' &&
      obs?.inRecovery &&
      (hasOpenBallot(obs, e.epoch) || obs.replayHeldUp) &&
      !isSettled(obs)
    );
  });
  const why = 'less than a majority can follow or be compared';
  if (replaying.length === 0) return why;
  return `${why}: replay has not ended on ${replaying.map(({ name }) => name).join(', ')} (pgkeeper explain names the cause)`;
}

/**
 * This node may itself still receive the promotion of an election before, and pass it on to whoever follows it, under the ballot of
 * this one. So its own stream ends first.
 */
export function followsUnfinished(k: Keeper, turn: Turn, e: Election, self: Voter): boolean {
  const own = ownLink(k);
  if (own.obs === null || !own.obs.inRecovery || !mustStopFirst(own.obs, 0)) return false;
  if (!followsNobody(own.obs)) {
    const conninfo = stoppedConninfo(self, own.obs.primaryConninfo);
    if (!e.sent.has('stopped') && send(k, turn, own, { kind: 'follow', conninfo })) e.sent.add('stopped');
  } else if (due(k, turn, e.phaseAt + resumeAfterMs) && !e.sent.has('own receiver ended')) {
    // Its replay is stuck, and keeps the old stream alive.
    e.sent.add('own receiver ended');
    turn.effects.push({ kind: 'end-wal-receiver' });
  }
  if (due(k, turn, e.phaseAt + ownStopBoundMs)) {
    note(k, turn, 'election-aborted', { why: 'the own WAL receiver does not end' });
    abandon(k, turn, e, randomBetween(k, 200, 500));
    return true;
  }
  observe(k, turn, own, 3);
  return true;
}

/**
 * All first: one that is pointed already passes on what it gets to those that still follow it. And nobody while one of them has an
 * unfinished promotion that this node lacks: who gets what was written here after that had branched off can never follow it. Nor where this
 * node has WAL of its own: that would be written over theirs.
 */
export function mayPoint(k: Keeper, turn: Turn, e: Election, others: readonly Voter[]): boolean {
  if (wouldAcknowledge(k, e)) return false;
  const seen = others.map(({ name }) => linkOf(k, name)?.obs);
  if (seen.some((obs) => obs && isUnfinishedAhead(k, obs))) return false;
  const ours = ownLink(k).obs;
  if (seen.some((obs) => obs && ours && hasOwnWal(ours, obs))) return false;
  if (!e.lossAccepted && seen.some((obs) => obs && ours && forksBefore(ours, obs))) return false;
  const allStopped = others.every(({ name }) => {
    const obs = linkOf(k, name)?.obs;
    return !obs?.inRecovery || e.sentTo.pointed.has(name) || !mustStopFirst(obs, e.epoch);
  });
  return allStopped || due(k, turn, e.phaseAt + othersBoundMs);
}

/**
 * A claim whose names of before are in force, after somebody has fought for an epoch. A node that is pointed here would let commits go before the
 * new row is established, and a row of that election, should there be one, is newer than they are. The same where a member of R may be unable to follow.
 * Once the hold shows, a new walsender counts for nothing. Nor is its row written before: above that one the ballot would be none to wonder at.
 */
export function wouldAcknowledge(k: Keeper, e: Election): boolean {
  if (e.cause !== 'claim' || !meetsSync(k)) return false;
  if (isUnderHold(k, e) || ownLink(k).obs?.names === '') return false;
  return e.epoch > e.baseEpoch + 1 || heldVoters(k).some(({ name }) => mayConfirmFalsely(k, name));
}

/**
 * This node is about to receive a promotion without a row, and would pass it on to the nodes that follow it: false until
 * those held follow nobody.
 */
export function followersStopped(k: Keeper, turn: Turn, e: Election): boolean {
  let stopped = true;
  for (const voter of heldVoters(k)) {
    const link = linkOf(k, voter.name);
    if (voter.kind !== 'node' || voter.name === k.settings.name || !link?.obs?.inRecovery) continue;
    // A look from before may be older than what points it at this one.
    const isNew = seenSince(link, e.phaseAt);
    if (!isNew) observe(k, turn, link, 0);
    else if (!isStopped(link.obs)) stopFirst(k, turn, e, link, link.obs, voter);
    else if (hasComeToRest(k, turn, link)) continue;
    stopped = false;
  }
  return stopped || due(k, turn, e.phaseAt + othersBoundMs);
}

/**
 * A vote that came after the promotion. Whom that node follows may be copied from here, and without the vote its own worker cannot take it
 * away from there.
 */
export function stopLostBranches(k: Keeper, turn: Turn, e: Election): void {
  const ours = ownLink(k).obs;
  for (const voter of heldVoters(k)) {
    const link = linkOf(k, voter.name);
    if (voter.kind !== 'node' || link === undefined || ours === null) continue;
    const { obs } = link;
    if (isNewlyHeld(link)) observe(k, turn, link, 0);
    else if (!obs?.inRecovery || obs.ballot >= e.epoch || followsNobody(obs)) continue;
    else if (isSettled(obs) && isOtherHistory(obs, ours)) stopFirst(k, turn, e, link, obs, voter);
  }
}

export function stopFirst(
  k: Keeper,
  turn: Turn,
  e: Election,
  link: Link,
  obs: Observation,
  voter: Voter,
): void {
  noteNotStopped(k, link);
  if (!followsNobody(obs) && !e.sentTo.stopped.has(voter.name)) {
    const conninfo = stoppedConninfo(voter, obs.primaryConninfo);
    if (send(k, turn, link, { kind: 'follow', conninfo })) e.sentTo.stopped.add(voter.name);
  } else if (!helpReplay(k, turn, e, link)) observe(k, turn, link, 3);
}

/** Ends client sessions there: only where it is replay that keeps the server from its new source. */
export function helpReplay(k: Keeper, turn: Turn, e: Election, link: Link): boolean {
  if (link.obs !== null && isSettled(link.obs) && !link.obs.replayPaused) return false;
  if (k.now - e.phaseAt <= resumeAfterMs || e.sentTo.resumed.has(link.voter)) return false;
  if (send(k, turn, link, { kind: 'resume-replay' })) e.sentTo.resumed.add(link.voter);
  return true;
}
