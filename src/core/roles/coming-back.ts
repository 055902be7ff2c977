/** Brings a standby back to the master when it is fenced, has diverged, or cannot stream. */

import { followsNobody, isPointedAt } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { guardCausesCopy } from '../formats/restore-command.js';
import { isOtherHistory, isSettled } from '../history/ranking.js';
import { msUntilLocalServerMayVote, releaseVotes } from '../lease/lease.js';
import { ownLink, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { RejoinMode } from '../model/effects.js';
import type { Keeper, Link, Standby } from '../model/state.js';
import { holdNames, type Observation, type Voter } from '../model/types.js';
import { enterRejoin } from '../own-server/rejoin.js';
import { mayNeverSettle } from '../replication/archive-readers.js';
import { isServed } from '../replication/established.js';
import { endWrongReceiver, followsDeadEnd, hasLeftSource, leaveDeadEnd, mayLeave } from './leaving.js';
import { findMissingWal } from './missing-wal.js';
import { mustPostponeRejoin } from './rejoin-order.js';

/** Each failed rejoin doubles the wait, up to this limit. A master that was long unreachable may be back. */
const longestDetachedTimeoutMs = 120_000;

/** How long a standby may fail to stream from the master before it is rewound or copied. */
export function detachedTimeoutMs(k: Keeper, tries: number = k.rejoinTries): number {
  const firstMs = Math.max(5000, 2 * k.settings.keepaliveTimeMs);
  return Math.max(firstMs, Math.min(longestDetachedTimeoutMs, firstMs * 2 ** tries));
}

const replayTimeoutMs = 30_000;
/**
 * The wait is short when divergence is certain: the standby must not stream from whichever server next
 * answers at its primary_conninfo.
 */
export const otherHistoryMs = 2000;

/** What is known about this standby and the master that it should stream from. */
interface Returning {
  readonly role: Standby;
  readonly master: Link;
  readonly masterVoter: Voter;
  readonly theirs: Observation;
  readonly ours: Observation;
  /** The master's cluster state has another promotion id than this standby's. */
  readonly lacksPromotion: boolean;
  /** The standby has replayed WAL since the previous turn. */
  readonly moves: boolean;
  /**
   * The standby needs a fresh copy: pg_rewind finds nothing to do when the timeline numbers are equal. After
   * an unrecorded promotion the cluster state is still that of the earlier history, so only this flag shows
   * that the standby cannot follow.
   */
  readonly otherHistory: boolean;
}

/** Rejoins a standby that is fenced, diverged or stuck. True when nothing else is to be decided this turn. */
export function rejoinIfNeeded(
  k: Keeper,
  turn: Turn,
  role: Standby,
  master: Link,
  theirs: Observation,
  ours: Observation,
): boolean {
  const masterVoter = votersOf(k).find((voter) => voter.name === master.voter);
  if (masterVoter === undefined) return false;
  // A ballot above the master's epoch means that this node took part in a later election. The node waits for
  // the outcome, but leaves a candidate that may be copied from another history. It does not wait for a claim
  // of this master, because that claim fails as long as this node cannot follow.
  const isOwnClaim = theirs.names === holdNames && isPointedAt(ours, masterVoter);
  if (ours.ballot > (theirs.registry?.epoch ?? 0) && !isOwnClaim) {
    if (!followsDeadEnd(k, turn, role, ours)) return false;
    leaveDeadEnd(k, turn, role, ours);
    return true;
  }
  const standby: Returning = {
    role,
    master,
    masterVoter,
    theirs,
    ours,
    lacksPromotion: ours.registry?.promotionId !== theirs.registry?.promotionId,
    moves: role.replayedTo !== null && ours.replayed > role.replayedTo,
    otherHistory: isOtherHistory(ours, theirs) && isSettled(ours),
  };
  noteReplay(k, standby);
  return ours.fenced ? unfence(k, turn, standby) : returnToMaster(k, turn, standby);
}

/** Restarts the wait while the standby replays its local WAL. Only a replay that stands still uses it up. */
function noteReplay(k: Keeper, { role, ours, moves }: Returning): void {
  role.replayedTo = ours.replayed;
  if (moves && ours.walReceiver === null && !isSettled(ours) && role.detachedSince !== null)
    role.detachedSince = k.now;
}

function unfence(k: Keeper, turn: Turn, standby: Returning): boolean {
  const { role, theirs, ours, otherHistory } = standby;
  // The cluster state of a master under the commit hold may be outdated, and the newer one may be in WAL that
  // this standby has not replayed yet.
  if (theirs.names === holdNames && !(isSettled(ours) || ours.waitsForWal)) return false;
  role.detachedSince ??= k.now;
  const until = role.detachedSince + replayTimeoutMs;
  // An election has re-pointed this standby. The holder of its vote clears the fence, and no rewind is
  // needed.
  const follows = streamsFrom(ours, standby.masterVoter) && !standby.lacksPromotion;
  if (follows && !due(k, turn, until)) return false;
  // The history is known only when all WAL is replayed. The wait is limited, because replay may hang.
  const unknown = isOtherHistory(ours, theirs) && !isSettled(ours);
  if (unknown && !due(k, turn, until)) return true;
  return rejoin(
    k,
    turn,
    standby,
    modeFor(unknown || otherHistory),
    'this server is fenced, and a newer master exists',
  );
}

function returnToMaster(k: Keeper, turn: Turn, standby: Returning): boolean {
  const { role, master, masterVoter, ours, lacksPromotion, otherHistory } = standby;
  // A standby that has just started follows the server named in its files. That server may since have been
  // copied from another history with the same timeline number.
  if (otherHistory && !followsNobody(ours) && msUntilLocalServerMayVote(k) > 0)
    leaveDeadEnd(k, turn, role, ours);
  // A standby that the master keeps refusing shows as streaming in up to half of the polls (P34).
  const getsOn = !lacksPromotion || standby.moves || isServed(standby.theirs, k.settings.name);
  const streaming = streamsFrom(ours, masterVoter) && getsOn;
  if (streaming) k.rejoinTries = 0;
  const isPointedHere = streaming || isPointedAt(ours, masterVoter);
  const isDetached = !streaming && (isPointedHere || lacksPromotion || otherHistory);
  if (isDetached) endWrongReceiver(k, turn, role, ours);
  // A standby asks for more WAL only when it has replayed what it has. So it does not lack WAL while an apply
  // delay, a replay pause or a query holds up its replay.
  if (!isDetached || (!isSettled(ours) && !mayNeverSettle(ours))) {
    role.detachedSince = null;
    role.isDetachmentLogged = false;
    return false;
  }
  role.detachedSince ??= k.now;
  // The source may be copied from the master within the wait below, so the standby leaves it first.
  if (otherHistory && followsDeadEnd(k, turn, role, ours)) {
    leaveDeadEnd(k, turn, role, ours);
    return true;
  }
  const isDue = due(k, turn, role.detachedSince + (otherHistory ? otherHistoryMs : detachedTimeoutMs(k)));
  // Commits may be waiting for this standby. Earlier rejoins then do not delay the copy that removed WAL calls for.
  const isUrgent =
    standby.theirs.names === holdNames && due(k, turn, role.detachedSince + detachedTimeoutMs(k, 0));
  if (!isDue && !isUrgent) return false;
  // Replaying one large WAL record can take the whole wait.
  if (!isSettled(ours) && !ours.waitsForWal) return false;
  const wal = otherHistory ? 'there' : findMissingWal(k, turn, role, master, ours);
  if (!lacksPromotion && !otherHistory && !role.isDetachmentLogged) {
    role.isDetachmentLogged = true;
    note(k, turn, 'not-streaming', { master: master.voter, forMs: Math.round(k.now - role.detachedSince) });
  }
  if (k.now - master.lastAlive > k.settings.keepaliveTimeMs) return false;
  if (!isPointedHere && !otherHistory) return false;
  if (wal === 'gone')
    return rejoin(
      k,
      turn,
      standby,
      'copy-missing-wal',
      `the master has removed the WAL that this server needs${ours.isArchiveGuarded ? `; ${guardCausesCopy}` : ''}`,
    );
  // With the same history a rewind fixes nothing. An operator must check privileges and the network.
  if (!isDue || wal === 'asking' || (!lacksPromotion && !otherHistory)) return false;
  const why = isSettled(ours)
    ? 'this server does not stream from the master'
    : 'this server cannot replay what the master sends';
  return rejoin(k, turn, standby, modeFor(isOtherHistory(ours, standby.theirs)), why);
}

export const modeFor = (otherHistory: boolean): RejoinMode =>
  otherHistory ? 'copy-other-history' : 'rewind-or-copy';

/** Starts the rejoin once the other voters are a majority and this worker holds the local vote. */
function rejoin(k: Keeper, turn: Turn, standby: Returning, mode: RejoinMode, why: string): true {
  const { role, ours, masterVoter } = standby;
  if (mustPostponeRejoin(k, turn, role, masterVoter, standby.theirs) || k.isRejoinRefused) {
    // While this standby waits, the server that it follows may be copied before its turn comes.
    if (followsDeadEnd(k, turn, role, ours)) leaveDeadEnd(k, turn, role, ours);
    else if (ownLink(k).vote !== null) releaseVotes(k, turn);
  } else if (mayLeave(k, turn)) {
    const mayStayPointed = mode !== 'copy-other-history' && isPointedAt(ours, masterVoter);
    if (mayStayPointed || hasLeftSource(k, turn, role, ours)) enterRejoin(k, turn, standby.master, mode, why);
  }
  return true;
}
