/** How a standby that is fenced, on a lost branch or stuck gets behind the master again. */

import { followsNobody, isPointedAt } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { isOtherHistory, isSettled, mustBeRemade } from '../history/ranking.js';
import { neededVotes, ownYouthMs, releaseVotes } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { RejoinMode } from '../model/effects.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import { holdNames, type Observation, type Voter } from '../model/types.js';
import { enterRejoin } from '../own-server/rejoin.js';
import { mayNeverSettle } from '../replication/archive-readers.js';
import { isServed } from '../replication/established.js';
import { endWrongReceiver, followsDeadEnd, hasLeftSource, leaveDeadEnd, mayLeave } from './leaving.js';
import { findMissingWal } from './missing-wal.js';

/** Tries in vain make it longer, up to here. The source may have been out of reach all that time, and is there now. */
const longestStrayBoundMs = 120_000;

/** How long a standby that should stream from the master may not do so before it is brought back by force. */
function strayBoundMs(k: Keeper): number {
  const firstMs = Math.max(5000, 2 * k.settings.keepaliveTimeMs);
  return Math.max(firstMs, Math.min(longestStrayBoundMs, firstMs * 2 ** k.rejoinTries));
}

const replayBoundMs = 30_000;
/** A lost branch is certain: it must not stream from whoever next answers at the address it points to. */
const otherHistoryMs = 2000;

/** How long a node stays because it is missed: whoever is gone for good must not keep it out of the cluster. */
const missedBoundMs = 30_000;
/** And while another one is brought back, with which the source gets its majority. */
const afterOtherBoundMs = 60_000;

/** What there is to know of this node beside the master that it should stream from. */
interface Stray {
  readonly role: Standby;
  readonly master: Link;
  readonly masterVoter: Voter;
  readonly theirs: Observation;
  readonly ours: Observation;
  /** The master's row is of another promotion. */
  readonly lacksPromotion: boolean;
  /** It has replayed something since the turn before. */
  readonly moves: boolean;
  /**
   * pg_rewind would see nothing to do where the timeline number is the same, so it is not asked. A promotion without a row
   * has the row of the history before it: nothing else tells that it cannot follow.
   */
  readonly otherHistory: boolean;
}

/** Fenced, on a lost branch, or stuck: rejoin. True when nothing else is to be decided in this turn. */
export function comeBack(
  k: Keeper,
  turn: Turn,
  role: Standby,
  master: Link,
  theirs: Observation,
  ours: Observation,
): boolean {
  const masterVoter = votersOf(k).find((voter) => voter.name === master.voter);
  if (masterVoter === undefined) return false;
  // This node was counted in a later election than this master's: it waits for that one's outcome, but not behind a candidate that may be
  // copied from another history. Not in one of that master's own claims, which come to nothing as long as this node cannot follow it.
  const isOwnClaim = theirs.names === holdNames && isPointedAt(ours, masterVoter);
  if (ours.ballot > (theirs.registry?.epoch ?? 0) && !isOwnClaim) {
    if (!followsDeadEnd(k, turn, role, ours)) return false;
    leaveDeadEnd(k, turn, role, ours);
    return true;
  }
  const stray: Stray = {
    role,
    master,
    masterVoter,
    theirs,
    ours,
    lacksPromotion: ours.registry?.promotionId !== theirs.registry?.promotionId,
    moves: role.replayedTo !== null && ours.replayed > role.replayedTo,
    otherHistory: isOtherHistory(ours, theirs) && isSettled(ours),
  };
  noteReplay(k, stray);
  return ours.fenced ? unfence(k, turn, stray) : returnToMaster(k, turn, stray);
}

/** What it has on its disk is replayed first, however long that takes; only a replay that stands still counts against it. */
function noteReplay(k: Keeper, { role, ours, moves }: Stray): void {
  role.replayedTo = ours.replayed;
  if (moves && ours.walReceiver === null && !isSettled(ours) && role.strayedSince !== null)
    role.strayedSince = k.now;
}

function unfence(k: Keeper, turn: Turn, stray: Stray): boolean {
  const { role, theirs, ours, otherHistory } = stray;
  // The row of a source under hold may have been passed by, and the one that tells so be among what is not replayed here.
  if (theirs.names === holdNames && !(isSettled(ours) || ours.waitsForWal)) return false;
  role.strayedSince ??= k.now;
  const until = role.strayedSince + replayBoundMs;
  // An election made it follow again: the mark goes by the hand that holds its vote, nothing needs to be rewound.
  const follows = streamsFrom(ours, stray.masterVoter) && !stray.lacksPromotion;
  if (follows && !due(k, turn, until)) return false;
  // Which history this is shows once all of it is replayed; a replay that hangs must not keep it out for ever.
  const unknown = isOtherHistory(ours, theirs) && !isSettled(ours);
  if (unknown && !due(k, turn, until)) return true;
  return rejoin(k, turn, stray, modeFor(unknown || otherHistory), 'fenced, and a newer master exists');
}

function returnToMaster(k: Keeper, turn: Turn, stray: Stray): boolean {
  const { role, master, masterVoter, ours, lacksPromotion, otherHistory } = stray;
  // One that has just started follows whom its files name, who may have been copied from another history by the same number.
  if (otherHistory && !followsNobody(ours) && ownYouthMs(k) > 0) leaveDeadEnd(k, turn, role, ours);
  // One that is refused again and again shows as streaming in up to half of the looks (P34).
  const getsOn = !lacksPromotion || stray.moves || isServed(stray.theirs, k.settings.name);
  const streaming = streamsFrom(ours, masterVoter) && getsOn;
  if (streaming) k.rejoinTries = 0;
  const isPointedHere = streaming || isPointedAt(ours, masterVoter);
  const isStray = !streaming && (isPointedHere || lacksPromotion || otherHistory);
  if (isStray) endWrongReceiver(k, turn, role, ours);
  // It asks for WAL when it has replayed what it has. A delay, a pause or a query that holds that up is no lack of WAL.
  if (!isStray || (!isSettled(ours) && !mayNeverSettle(ours))) {
    role.strayedSince = null;
    role.saidStrayed = false;
    return false;
  }
  role.strayedSince ??= k.now;
  if (!due(k, turn, role.strayedSince + (otherHistory ? otherHistoryMs : strayBoundMs(k)))) return false;
  // One long record may be replayed all that time.
  if (!isSettled(ours) && !ours.waitsForWal) return false;
  const wal = otherHistory ? 'there' : findMissingWal(k, turn, role, master, ours);
  if (!lacksPromotion && !otherHistory && !role.saidStrayed) {
    role.saidStrayed = true;
    note(k, turn, 'not-streaming', { master: master.voter, forMs: Math.round(k.now - role.strayedSince) });
  }
  if (k.now - master.lastAlive > k.settings.keepaliveTimeMs) return false;
  if (!isPointedHere && !otherHistory) return false;
  if (wal === 'gone')
    return rejoin(
      k,
      turn,
      stray,
      'copy-missing-wal',
      'the master has removed the WAL that this server needs',
    );
  // The same history: nothing that a rewind could mend. Rights, the network: a matter for people.
  if (wal === 'asking' || (!lacksPromotion && !otherHistory)) return false;
  const why = isSettled(ours) ? 'does not stream from the master' : 'cannot replay what the master sends';
  return rejoin(k, turn, stray, modeFor(isOtherHistory(ours, stray.theirs)), why);
}

const modeFor = (otherHistory: boolean): RejoinMode =>
  otherHistory ? 'copy-other-history' : 'rewind-or-copy';

/** Waits for a majority of others first, and for its own vote. */
function rejoin(k: Keeper, turn: Turn, stray: Stray, mode: RejoinMode, why: string): true {
  const { role, ours, masterVoter } = stray;
  if (isMissed(k, turn, stray)) {
    // Whom it follows may be copied before its turn comes.
    if (followsDeadEnd(k, turn, role, ours)) leaveDeadEnd(k, turn, role, ours);
    else if (ownLink(k).vote !== null) releaseVotes(k, turn);
  } else if (mayLeave(k, turn)) {
    const mayStayPointed = mode !== 'copy-other-history' && isPointedAt(ours, masterVoter);
    if (mayStayPointed || hasLeftSource(k, turn, role, ours)) enterRejoin(k, turn, stray.master, mode, why);
  }
  return true;
}

/**
 * What is half rewound or copied when its source dies starts no more: two of three in that state, and nobody can be elected
 * though all servers run. Where the row of the source is on a majority, that majority is not among them; with sync wished the source is under
 * hold until then. While it is, a node leaves if those that answer are a majority without it, and of several that must leave the
 * first by number does.
 */
function isMissed(k: Keeper, turn: Turn, { role, master, masterVoter, theirs }: Stray): boolean {
  const voters = votersOf(k);
  const needed = neededVotes(k);
  if (theirs.names !== holdNames || voters.length - 1 < needed) {
    role.missed = null;
    return false;
  }
  const seqno = voters.find((voter) => voter.name === k.settings.name)?.seqno ?? 0;
  const leavesFirst = (voter: Voter): boolean => {
    const obs = linkOf(k, voter.name)?.obs ?? null;
    if (voter.seqno >= seqno || obs === null || !obs.inRecovery) return false;
    const lacksPromotion = obs.registry?.promotionId !== theirs.registry?.promotionId;
    return mustBeRemade(obs, theirs) || (lacksPromotion && !streamsFrom(obs, masterVoter));
  };
  const staying = voters.filter((voter) => {
    const link = linkOf(k, voter.name);
    if (link === undefined || voter.name === k.settings.name) return false;
    observe(k, turn, link, 250);
    const youngest = k.now - Math.min(1000, k.settings.keepaliveTimeMs);
    return !leavesFirst(voter) && seenSince(link, Math.max(link.openedAt, youngest));
  });
  if (staying.length >= needed) {
    role.missed = null;
    return false;
  }
  // Not by its epoch: a source that finds no majority claims anew, each time in another one.
  const source = master.voter;
  if (role.missed?.source !== source) role.missed = { source, since: k.now, said: false };
  const { since, said } = role.missed;
  // Sessions that are only being opened are not worth a word.
  if (!said && due(k, turn, since + 2000)) {
    role.missed.said = true;
    note(k, turn, 'rejoin-waits', { staying: staying.length, voters: voters.length, needed });
  }
  return !due(k, turn, since + (voters.some(leavesFirst) ? afterOtherBoundMs : missedBoundMs));
}
