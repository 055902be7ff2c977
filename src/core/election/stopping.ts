/**
 * Ends a node's stream before it gets a new ballot, if its present ballot is of an election that no cluster
 * state records (following.ts). Otherwise WAL that it receives in between would be attributed to the new
 * election, on that node and on all that follow it.
 */

import {
  followsNobody,
  hasOpenBallot,
  isStopped,
  mustStopFirst,
  stoppedConninfo,
} from '../detection/following.js';
import { hasOwnWal } from '../history/own-wal.js';
import { forksBefore, isOtherHistory, isSettled } from '../history/ranking.js';
import { heldVoters, isNewlyHeld, meetsSync } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { due, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import type { Observation, Voter } from '../model/types.js';
import { mayConfirmFalsely } from '../replication/earlier-timeline.js';
import { abandon, isUnderHold } from './election-round.js';
import { isUnfinishedAhead } from './overtaken.js';

/** After this long, the worker unblocks replay that keeps a node from switching its stream. */
export const resumeAfterMs = 300;
/** Outside an election, the poll interval for a node whose stream has to end. */
export const stoppedPollMs = 100;
const ownStopTimeoutMs = 3000;
/**
 * The election stops waiting for other nodes' streams to end after this long. It must be below
 * `repointTimeoutMs`, or a node that is re-pointed afterwards could not follow in time.
 */
const othersTimeoutMs = 1000;

/** A WAL receiver that is just starting does not show yet, and may receive WAL before it ends (P37). */
const restMs = 100;

export function noteNotStopped(k: Keeper, link: Link): void {
  link.notStoppedAt = k.now;
}

/** For a node that was told to stop and shows no stream: true once that has lasted for `restMs`. */
export function hasStreamStopped(k: Keeper, turn: Turn, link: Link): boolean {
  const restsFrom = link.notStoppedAt + restMs;
  if (link.observedAt >= restsFrom) return true;
  if (due(k, turn, restsFrom)) observe(k, turn, link, 0);
  return false;
}

/**
 * True if the node might report less WAL than it has. Its receiver may have reached the end of its timeline,
 * at the promotion of the election whose ballot it has. The next receiver then reports only what it receives
 * itself, and replay stops there while it streams (P45).
 *
 * So the node first replays all WAL on its disk, while it follows nobody. It must be seen waiting for
 * `restMs`, because it also waits briefly for a receiver that fails.
 */
export function mayUnderreportWal(link: Link, observation: Observation, epoch: number): boolean {
  if (!hasOpenBallot(observation, epoch)) return false;
  if (!observation.waitsForWal) return true;
  const before = link.walWait;
  if (before?.replayed === observation.replayed) return link.observedAt < before.since + restMs;
  link.walWait = { replayed: observation.replayed, since: link.observationDoneAt };
  return true;
}

/** Explains why no majority follows. It names nodes whose replay is stuck, which an operator can fix. */
export function whyNoMajority(k: Keeper, e: Election): string {
  const replaying = heldVoters(k).filter(({ kind, name }) => {
    const observation = linkOf(k, name)?.observation;
    return (
      kind === 'node' &&
      observation?.inRecovery &&
      (hasOpenBallot(observation, e.epoch) || observation.replayHeldUp) &&
      !isSettled(observation)
    );
  });
  const why = 'less than a majority can follow or be compared';
  const readers = heldVoters(k).filter(({ name }) => {
    const observation = linkOf(k, name)?.observation;
    return (
      observation?.inRecovery &&
      observation.readsArchive &&
      !observation.waitsForWal &&
      !observation.replayHeldUp
    );
  });
  if (readers.length > 0)
    return `${why}: replay on ${readers.map(({ name }) => name).join(', ')} may wait in restore_command (pgkeeper explain has the fix)`;
  if (replaying.length === 0) return why;
  return `${why}: replay has not ended on ${replaying.map(({ name }) => name).join(', ')} (pgkeeper explain names the cause)`;
}

/**
 * Ends the local stream first, and returns true until it has ended. This node may still receive the promotion
 * of an earlier election, and would pass it on to its followers under this election's ballot.
 */
export function followsUnfinished(k: Keeper, turn: Turn, e: Election, self: Voter): boolean {
  const own = ownLink(k);
  if (own.observation === null || !own.observation.inRecovery || !mustStopFirst(own.observation, 0))
    return false;
  if (!followsNobody(own.observation)) {
    const conninfo = stoppedConninfo(self, own.observation.primaryConninfo);
    if (!e.sent.has('stopped') && send(k, turn, own, { kind: 'follow', conninfo })) e.sent.add('stopped');
  } else if (due(k, turn, e.phaseAt + resumeAfterMs) && !e.sent.has('own receiver ended')) {
    // Local replay is stuck, which keeps the old stream alive.
    e.sent.add('own receiver ended');
    turn.effects.push({ kind: 'end-wal-receiver' });
  }
  if (due(k, turn, e.phaseAt + stretched(k, ownStopTimeoutMs))) {
    note(k, turn, 'election-aborted', { why: 'the local WAL receiver does not stop' });
    abandon(k, turn, e, randomBetween(k, 200, 500));
    return true;
  }
  observe(k, turn, own, 3);
  return true;
}

/**
 * True if nodes may be re-pointed now. No node is re-pointed in these cases:
 * - Some node's stream has yet to end. A re-pointed node passes WAL on to those that still follow it.
 * - Some node has an unrecorded promotion that this node lacks. A node that receives WAL written here after
 *   that fork can never follow it.
 * - This node has WAL of its own (own-wal.ts), which would overwrite theirs.
 */
export function mayPoint(k: Keeper, turn: Turn, e: Election, others: readonly Voter[]): boolean {
  if (wouldAcknowledge(k, e)) return false;
  const seen = others.map(({ name }) => linkOf(k, name)?.observation);
  if (seen.some((observation) => observation && isUnfinishedAhead(k, observation))) return false;
  const ours = ownLink(k).observation;
  if (seen.some((observation) => observation && ours && hasOwnWal(ours, observation))) return false;
  if (!e.lossAccepted && seen.some((observation) => observation && ours && forksBefore(ours, observation)))
    return false;
  const allStopped = others.every(({ name }) => {
    const observation = linkOf(k, name)?.observation;
    return !observation?.inRecovery || e.sentTo.pointed.has(name) || !mustStopFirst(observation, e.epoch);
  });
  return allStopped || due(k, turn, e.phaseAt + stretched(k, othersTimeoutMs));
}

/**
 * True for a claim that must wait for the commit hold, because its previous synchronous_standby_names is in
 * force and another node has stood for an epoch. A node re-pointed here would release commits before the new
 * cluster state is established. If that other election wrote a cluster state, it would be newer than those
 * commits. The same applies if a member of R may be unable to follow.
 *
 * Once the hold shows, a new walsender releases nothing. The claim does not write its cluster state earlier
 * either, because a higher epoch would hide the other election's ballot.
 */
export function wouldAcknowledge(k: Keeper, e: Election): boolean {
  if (e.cause !== 'claim' || !meetsSync(k)) return false;
  if (isUnderHold(k, e) || ownLink(k).observation?.names === '') return false;
  return e.epoch > e.baseEpoch + 1 || heldVoters(k).some(({ name }) => mayConfirmFalsely(k, name));
}

/**
 * Stops the streams of the held nodes, and returns false until they follow nobody. This node is about to
 * receive an unrecorded promotion, and would pass it on to its followers.
 */
export function followersStopped(k: Keeper, turn: Turn, e: Election): boolean {
  let stopped = true;
  for (const voter of heldVoters(k)) {
    const link = linkOf(k, voter.name);
    if (voter.kind !== 'node' || voter.name === k.settings.name || !link?.observation?.inRecovery) continue;
    // An earlier observation may predate the command that pointed the node here.
    const isNew = seenSince(link, e.phaseAt);
    if (!isNew) observe(k, turn, link, 0);
    else if (!isStopped(link.observation)) stopFirst(k, turn, e, link, link.observation, voter);
    else if (hasStreamStopped(k, turn, link)) continue;
    stopped = false;
  }
  return stopped || due(k, turn, e.phaseAt + stretched(k, othersTimeoutMs));
}

/**
 * Ends the stream of a node of another history whose vote arrived after the promotion. Its source may be
 * copied from here. Its own worker cannot take it off that source, because this worker holds its vote.
 */
export function stopLostBranches(k: Keeper, turn: Turn, e: Election): void {
  const ours = ownLink(k).observation;
  for (const voter of heldVoters(k)) {
    const link = linkOf(k, voter.name);
    if (voter.kind !== 'node' || link === undefined || ours === null) continue;
    const { observation } = link;
    if (isNewlyHeld(link)) observe(k, turn, link, 0);
    else if (!observation?.inRecovery || observation.ballot >= e.epoch || followsNobody(observation))
      continue;
    else if (isSettled(observation) && isOtherHistory(observation, ours))
      stopFirst(k, turn, e, link, observation, voter);
  }
}

export function stopFirst(
  k: Keeper,
  turn: Turn,
  e: Election,
  link: Link,
  observation: Observation,
  voter: Voter,
): void {
  noteNotStopped(k, link);
  if (!followsNobody(observation) && !e.sentTo.stopped.has(voter.name)) {
    const conninfo = stoppedConninfo(voter, observation.primaryConninfo);
    if (send(k, turn, link, { kind: 'follow', conninfo })) e.sentTo.stopped.add(voter.name);
  } else if (!helpReplay(k, turn, e, link)) observe(k, turn, link, 3);
}

/**
 * Unblocks replay by ending client sessions on the node. Does so only if it is replay that keeps the server
 * from its new source.
 */
export function helpReplay(k: Keeper, turn: Turn, e: Election, link: Link): boolean {
  if (link.observation !== null && isSettled(link.observation) && !link.observation.replayPaused)
    return false;
  if (k.now - e.phaseAt <= resumeAfterMs || e.sentTo.resumed.has(link.voter)) return false;
  if (send(k, turn, link, { kind: 'resume-replay' })) e.sentTo.resumed.add(link.voter);
  return true;
}
