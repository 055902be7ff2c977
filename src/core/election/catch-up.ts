/**
 * The `catch-up` phase: a node whose vote the candidate holds has more WAL, so the candidate streams the
 * difference from it (I13).
 */

import { followConninfo, mustStopFirst } from '../detection/following.js';
import { formatLsn } from '../formats/lsn.js';
import { ballotText } from '../history/ballot.js';
import {
  compareWal,
  hasUnrecordedPromotion,
  isOtherHistory,
  isSettled,
  logEndOf,
  originsFrom,
} from '../history/ranking.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { due, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import { abandon, enterPhase, failClaim } from './election-round.js';
import { timeoutStart, trackReceiver } from './slow-receivers.js';
import { followersStopped } from './stopping.js';

const catchUpTimeoutMs = 10_000;

/**
 * Handles a node that is ahead. A claim fails, and a candidate of another history gives up. Any other
 * candidate begins to catch up.
 */
export function yieldOrCatchUp(k: Keeper, turn: Turn, e: Election, ahead: Link): void {
  const observation = ahead.observation;
  const ours = ownLink(k).observation;
  if (observation === null || ours === null) return;
  const theirs = `${observation.timeline}:${formatLsn(observation.received)}`;
  const details = { peer: ahead.voter, theirs, ours: `${ours.timeline}:${formatLsn(ours.received)}` };
  if (e.cause === 'failover' && isOtherHistory(ours, observation)) {
    note(k, turn, 'peer-ahead', { ...details, what: 'this node needs a fresh copy and cannot be promoted' });
    return abandon(k, turn, e, randomBetween(k, 1000, 3000));
  }
  if (e.cause === 'claim') {
    note(k, turn, 'peer-ahead', { ...details, what: 'this server may not stay master' });
    return failClaim(k, turn, `${ahead.voter} is ahead`);
  }
  note(k, turn, 'peer-ahead', { ...details, what: 'streaming the missing WAL from it' });
  e.aheadOf = ahead.voter;
  e.catchUpTarget = { lsn: observation.received, chosenMs: Math.round(k.now - e.since) };
  enterPhase(k, e, 'catch-up');
}

/**
 * Streams from the node that is ahead until this one has as much WAL. Then returns to the `freeze` phase with
 * the votes still held.
 */
export function stepCatchUp(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  const source = e.aheadOf === null ? undefined : voterNamed(k, e.aheadOf);
  const sourceObservation = e.aheadOf === null ? null : linkOf(k, e.aheadOf)?.observation;
  const self = votersOf(k).find((voter) => voter.name === k.settings.name);
  if (source === undefined || self === undefined || !sourceObservation || own.observation === null)
    return abandon(k, turn, e, randomBetween(k, 200, 500));
  if (!e.sent.has('follow')) {
    const mayGetMore = hasUnrecordedPromotion(sourceObservation) || mustStopFirst(sourceObservation, e.epoch);
    if (mayGetMore && !followersStopped(k, turn, e)) return;
    if (
      send(k, turn, own, {
        kind: 'follow',
        conninfo: followConninfo(
          self,
          own.observation.primaryConninfo,
          source,
          ballotText(e.epoch, originsFrom(sourceObservation, own.observation)),
          sourceObservation.primaryConninfo,
        ),
        slots: sourceObservation.slots ?? [],
      })
    )
      e.sent.add('follow');
    return;
  }
  observe(k, turn, own, 10);
  const caughtUp =
    seenSince(own, e.phaseAt) &&
    isSettled(own.observation) &&
    compareWal(logEndOf(own.observation), logEndOf(sourceObservation)) >= 0;
  if (caughtUp) {
    e.frozen.clear();
    e.balloted.clear();
    e.startedAt = k.now;
    return enterPhase(k, e, 'freeze');
  }
  trackReceiver(k, e, own.voter);
  if (due(k, turn, timeoutStart(e) + stretched(k, catchUpTimeoutMs))) {
    note(k, turn, 'election-aborted', { why: `could not stream the missing WAL from ${source.name}` });
    abandon(k, turn, e, randomBetween(k, 500, 1500));
  }
}
