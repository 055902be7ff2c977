/** Brings a standby back to the master when it is fenced, has diverged, or cannot stream. */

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

/** Each failed rejoin doubles the wait, up to this limit. A master that was long unreachable may be back. */
const longestStrayBoundMs = 120_000;

/** How long a standby may fail to stream from the master before it is rewound or copied. */
export function strayBoundMs(k: Keeper): number {
  const firstMs = Math.max(5000, 2 * k.settings.keepaliveTimeMs);
  return Math.max(firstMs, Math.min(longestStrayBoundMs, firstMs * 2 ** k.rejoinTries));
}

const replayBoundMs = 30_000;
/**
 * The wait is short when divergence is certain: the standby must not stream from whichever server next
 * answers at its primary_conninfo.
 */
export const otherHistoryMs = 2000;

/**
 * How long a rejoin waits while the majority needs this node. A voter that is gone for good must not keep
 * this node out of the cluster.
 */
const missedBoundMs = 30_000;
/** The same limit while another node rejoins first, which will give the master its majority. */
const afterOtherBoundMs = 60_000;

/** What is known about this standby and the master that it should stream from. */
interface Stray {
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
  // A ballot above the master's epoch means that this node took part in a later election. The node waits for
  // the outcome, but leaves a candidate that may be copied from another history. It does not wait for a claim
  // of this master, because that claim fails as long as this node cannot follow.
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

/** Restarts the wait while the standby replays its local WAL. Only a replay that stands still uses it up. */
function noteReplay(k: Keeper, { role, ours, moves }: Stray): void {
  role.replayedTo = ours.replayed;
  if (moves && ours.walReceiver === null && !isSettled(ours) && role.strayedSince !== null)
    role.strayedSince = k.now;
}

function unfence(k: Keeper, turn: Turn, stray: Stray): boolean {
  const { role, theirs, ours, otherHistory } = stray;
  // The cluster state of a master under the commit hold may be outdated, and the newer one may be in WAL that
  // this standby has not replayed yet.
  if (theirs.names === holdNames && !(isSettled(ours) || ours.waitsForWal)) return false;
  role.strayedSince ??= k.now;
  const until = role.strayedSince + replayBoundMs;
  // An election has re-pointed this standby. The holder of its vote clears the fence, and no rewind is
  // needed.
  const follows = streamsFrom(ours, stray.masterVoter) && !stray.lacksPromotion;
  if (follows && !due(k, turn, until)) return false;
  // The history is known only when all WAL is replayed. The wait is limited, because replay may hang.
  const unknown = isOtherHistory(ours, theirs) && !isSettled(ours);
  if (unknown && !due(k, turn, until)) return true;
  return rejoin(
    k,
    turn,
    stray,
    modeFor(unknown || otherHistory),
    'this server is fenced, and a newer master exists',
  );
}

function returnToMaster(k: Keeper, turn: Turn, stray: Stray): boolean {
  const { role, master, masterVoter, ours, lacksPromotion, otherHistory } = stray;
  // A standby that has just started follows the server named in its files. That server may since have been
  // copied from another history with the same timeline number.
  if (otherHistory && !followsNobody(ours) && ownYouthMs(k) > 0) leaveDeadEnd(k, turn, role, ours);
  // A standby that the master keeps refusing shows as streaming in up to half of the polls (P34).
  const getsOn = !lacksPromotion || stray.moves || isServed(stray.theirs, k.settings.name);
  const streaming = streamsFrom(ours, masterVoter) && getsOn;
  if (streaming) k.rejoinTries = 0;
  const isPointedHere = streaming || isPointedAt(ours, masterVoter);
  const isStray = !streaming && (isPointedHere || lacksPromotion || otherHistory);
  if (isStray) endWrongReceiver(k, turn, role, ours);
  // A standby asks for more WAL only when it has replayed what it has. So it does not lack WAL while an apply
  // delay, a replay pause or a query holds up its replay.
  if (!isStray || (!isSettled(ours) && !mayNeverSettle(ours))) {
    role.strayedSince = null;
    role.saidStrayed = false;
    return false;
  }
  role.strayedSince ??= k.now;
  if (!due(k, turn, role.strayedSince + (otherHistory ? otherHistoryMs : strayBoundMs(k)))) return false;
  // Replaying one large WAL record can take the whole wait.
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
  // With the same history a rewind fixes nothing. An operator must check privileges and the network.
  if (wal === 'asking' || (!lacksPromotion && !otherHistory)) return false;
  const why = isSettled(ours)
    ? 'this server does not stream from the master'
    : 'this server cannot replay what the master sends';
  return rejoin(k, turn, stray, modeFor(isOtherHistory(ours, stray.theirs)), why);
}

export const modeFor = (otherHistory: boolean): RejoinMode =>
  otherHistory ? 'copy-other-history' : 'rewind-or-copy';

/** Starts the rejoin once the other voters are a majority and this worker holds the local vote. */
function rejoin(k: Keeper, turn: Turn, stray: Stray, mode: RejoinMode, why: string): true {
  const { role, ours, masterVoter } = stray;
  if (isMissed(k, turn, stray)) {
    // While this standby waits, the server that it follows may be copied before its turn comes.
    if (followsDeadEnd(k, turn, role, ours)) leaveDeadEnd(k, turn, role, ours);
    else if (ownLink(k).vote !== null) releaseVotes(k, turn);
  } else if (mayLeave(k, turn)) {
    const mayStayPointed = mode !== 'copy-other-history' && isPointedAt(ours, masterVoter);
    if (mayStayPointed || hasLeftSource(k, turn, role, ours)) enterRejoin(k, turn, stray.master, mode, why);
  }
  return true;
}

/**
 * True while the rejoin must wait because the majority needs this node.
 *
 * A half-rewound or half-copied server cannot start if its source dies. With two of three nodes in that
 * state, nobody can be elected. There is no such risk once the source's cluster state is on a majority, and
 * with sync desired the source is under the commit hold until then. During that hold, a node leaves only if
 * the voters that answer are a majority without it. Of several such nodes, the lowest seqno leaves first.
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
  // Keyed by name, not by epoch: a source without a majority claims again and again, each time in a new
  // epoch.
  const source = master.voter;
  if (role.missed?.source !== source) role.missed = { source, since: k.now, said: false };
  const { since, said } = role.missed;
  // Log only after 2 s, because the sessions may still be opening.
  if (!said && due(k, turn, since + 2000)) {
    role.missed.said = true;
    note(k, turn, 'rejoin-waits', { staying: staying.length, voters: voters.length, needed });
  }
  return !due(k, turn, since + (voters.some(leavesFirst) ? afterOtherBoundMs : missedBoundMs));
}
