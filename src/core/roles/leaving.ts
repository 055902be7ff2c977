/**
 * Disconnects the local standby from its source. The worker holds the local vote until the stream has ended.
 */

import { followsNobody, isPointedAt, nowhereConninfo } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { hasStreamStopped, noteNotStopped, stoppedPollMs } from '../election/stopping.js';
import { withKeywords } from '../formats/conninfo.js';
import { ballotText } from '../history/ballot.js';
import { hasUnrecordedPromotion, isLostBranch, isSettled, originsToKeep } from '../history/ranking.js';
import { isVoteGood, msUntilLocalServerMayVote, tryVotes } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, serverNamed, votersOf } from '../links/links.js';
import { due, send, type Turn } from '../links/turn.js';
import type { Keeper, Standby } from '../model/state.js';
import type { Observation } from '../model/types.js';

/**
 * The change is repeated at this interval, because it has no effect while a configuration file has an error.
 */
const leaveAgainMs = 1000;
/**
 * How long a standby waits for a source with an unfinished promotion to become writable before leaving it.
 */
const deadEndMs = 300;

/**
 * True if this standby followed a promotion that was never recorded, or that a later one has superseded. The
 * promoted server may be copied from another master whose timeline has the same number. This standby must not
 * stream from it then, so it is pointed at nobody first.
 */
export function followsDeadEnd(k: Keeper, turn: Turn, role: Standby, ours: Observation): boolean {
  const source = votersOf(k).find((voter) => voter.name !== k.settings.name && isPointedAt(ours, voter));
  const link = source === undefined ? undefined : linkOf(k, source.name);
  const isUnfinished = hasUnrecordedPromotion(ours) && link?.observation?.inRecovery !== false;
  const isOvertaken = k.registry !== null && isLostBranch(ours, k.registry);
  // An address that no longer belongs to a voter may still lead to the server that had it.
  const isKnown = link !== undefined || hasSource(ours);
  if (!isKnown || !isSettled(ours) || !(isUnfinished || isOvertaken)) {
    role.deadEndSince = null;
    return false;
  }
  role.deadEndSince ??= k.now;
  const links = link === undefined ? [ownLink(k)] : [ownLink(k), link];
  for (const each of links) observe(k, turn, each, deadEndMs / 3);
  const until = role.deadEndSince + deadEndMs;
  return due(k, turn, until) && links.every((each) => each.session !== 'open' || each.observedAt >= until);
}

/** `mark`: a port to leave in the conninfo (`aheadMark`). */
export function leaveDeadEnd(
  k: Keeper,
  turn: Turn,
  role: { leftAt: number },
  ours: Observation,
  mark?: number,
): void {
  const self = serverNamed(k, k.settings.name);
  const own = ownLink(k);
  if (self === undefined || !mayLeave(k, turn)) return;
  const nowhere = nowhereConninfo(self, ours.primaryConninfo, ballotText(ours.ballot, originsToKeep(ours)));
  const conninfo = mark === undefined ? nowhere : withKeywords(nowhere, { port: String(mark) });
  if (!due(k, turn, role.leftAt + leaveAgainMs) || !send(k, turn, own, { kind: 'follow', conninfo })) return;
  role.leftAt = k.now;
  own.observedAt = Number.NEGATIVE_INFINITY;
}

/**
 * Ends the stream before the standby's data are discarded, and is true once it has ended. What seems a lost
 * branch may be a promotion that is about to write its cluster state. That master counts every standby that
 * flushes it, with or without its vote. Only a poll after the stream has ended shows all that this server has
 * confirmed.
 */
export function hasLeftSource(k: Keeper, turn: Turn, role: Standby, ours: Observation): boolean {
  const own = ownLink(k);
  if (!hasSource(ours) && ours.walReceiver === null) return hasStreamStopped(k, turn, own);
  noteNotStopped(k, own);
  if (hasSource(ours)) leaveDeadEnd(k, turn, role, ours);
  observe(k, turn, own, stoppedPollMs);
  return false;
}

export function hasSource(observation: Observation): boolean {
  return !followsNobody(observation) && observation.primaryConninfo.trim() !== '';
}

/**
 * A node may leave for a rewind or copy only while its worker holds the local vote, because then no majority
 * counts on it. Meanwhile the server has no vote and no usable data. A server that has just started may leave
 * too, since nobody has its vote.
 */
export function mayLeave(k: Keeper, turn: Turn): boolean {
  if (isVoteGood(k, ownLink(k)) || msUntilLocalServerMayVote(k) > 0) return isSeenWithVote(k, turn);
  const self = serverNamed(k, k.settings.name);
  if (self !== undefined) tryVotes(k, turn, [self], 250);
  return false;
}

/**
 * Requires a poll sent since the grant of the local vote. Until then an election could use this server, and
 * its ballot and WAL must not be overlooked.
 */
function isSeenWithVote(k: Keeper, turn: Turn): boolean {
  const own = ownLink(k);
  if (seenSince(own, own.vote?.grantedAt ?? own.openedAt)) return true;
  observe(k, turn, own, 0);
  return false;
}

/**
 * Ends a WAL receiver that streams from another server than primary_conninfo names. Paused or blocked replay
 * keeps the old stream alive, and only the local worker can end that process.
 */
export function endWrongReceiver(
  k: Keeper,
  turn: Turn,
  role: { receiverEndedAt: number },
  ours: Observation,
): void {
  const { walReceiver } = ours;
  if (walReceiver === null || walReceiver.host === null || ours.primaryConninfo.trim() === '') return;
  const pointed = votersOf(k).find((voter) => isPointedAt(ours, voter));
  if (pointed === undefined ? !followsNobody(ours) : streamsFrom(ours, pointed)) return;
  if (!due(k, turn, role.receiverEndedAt + 1000)) return;
  role.receiverEndedAt = k.now;
  turn.effects.push({ kind: 'end-wal-receiver' });
}
