/** How a standby's own worker takes it away from its source: with the own vote in hand, and until the stream is over. */

import { followsNobody, isPointedAt, nowhereConninfo } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { hasComeToRest, noteNotStopped, stoppedPollMs } from '../election/stopping.js';
import { ballotText } from '../history/ballot.js';
import { hasUnrecordedPromotion, isLostBranch, isSettled, originsToKeep } from '../history/ranking.js';
import { isVoteGood, ownYouthMs, tryVotes } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { due, send, type Turn } from '../links/turn.js';
import type { Keeper, Standby } from '../model/state.js';
import type { Observation } from '../model/types.js';

/** Where the files have a mistake it takes no effect. */
const leaveAgainMs = 1000;
/** How long a source that is not writable may stay so before who follows its unfinished promotion leaves it. */
const deadEndMs = 300;

/**
 * It followed a promotion that never got its row, or one that another has overtaken. Whoever was promoted may be copied from another
 * master, whose timeline can have the same number: this server must not stream from it then, so it is pointed nowhere before.
 */
export function followsDeadEnd(k: Keeper, turn: Turn, role: Standby, ours: Observation): boolean {
  const source = votersOf(k).find((voter) => voter.name !== k.settings.name && isPointedAt(ours, voter));
  const link = source === undefined ? undefined : linkOf(k, source.name);
  const isUnfinished = hasUnrecordedPromotion(ours) && link?.obs?.inRecovery !== false;
  const isOvertaken = k.registry !== null && isLostBranch(ours, k.registry);
  // An address that no voter has any more may still lead to the server that had it.
  const isKnown = link !== undefined || hasSource(ours);
  if (!isKnown || !isSettled(ours) || !(isUnfinished || isOvertaken)) {
    role.deadEndSince = null;
    return false;
  }
  role.deadEndSince ??= k.now;
  const looks = link === undefined ? [ownLink(k)] : [ownLink(k), link];
  for (const each of looks) observe(k, turn, each, deadEndMs / 3);
  const until = role.deadEndSince + deadEndMs;
  return due(k, turn, until) && looks.every((each) => each.session !== 'open' || each.obsAt >= until);
}

export function leaveDeadEnd(k: Keeper, turn: Turn, role: Standby, ours: Observation): void {
  const self = voterNamed(k, k.settings.name);
  const own = ownLink(k);
  if (self === undefined || !mayLeave(k, turn)) return;
  const conninfo = nowhereConninfo(self, ours.primaryConninfo, ballotText(ours.ballot, originsToKeep(ours)));
  if (!due(k, turn, role.leftAt + leaveAgainMs) || !send(k, turn, own, { kind: 'follow', conninfo })) return;
  role.leftAt = k.now;
  own.obsAt = Number.NEGATIVE_INFINITY;
}

/**
 * Before its data are given up. What looks like a lost branch may be a promotion that is about to write its row, and counts who has flushed that,
 * with or without a vote. So the stream ends first, and a look after that shows all that this server has confirmed.
 */
export function hasLeftSource(k: Keeper, turn: Turn, role: Standby, ours: Observation): boolean {
  const own = ownLink(k);
  if (!hasSource(ours) && ours.walReceiver === null) return hasComeToRest(k, turn, own);
  noteNotStopped(k, own);
  if (hasSource(ours)) leaveDeadEnd(k, turn, role, ours);
  observe(k, turn, own, stoppedPollMs);
  return false;
}

export function hasSource(obs: Observation): boolean {
  return !followsNobody(obs) && obs.primaryConninfo.trim() !== '';
}

/**
 * A server that is rewound or copied has no vote, and its data are no data meanwhile. So it leaves only with its own vote
 * in hand: then no majority counts on it. (Of a server that has just started nobody has the vote.)
 */
export function mayLeave(k: Keeper, turn: Turn): boolean {
  if (isVoteGood(k, ownLink(k)) || ownYouthMs(k) > 0) return isSeenWithVote(k, turn);
  const self = voterNamed(k, k.settings.name);
  if (self !== undefined) tryVotes(k, turn, [self], 250);
  return false;
}

/** Until the vote was in hand an election could be fought here: neither its ballot nor what it brought may be overlooked. */
function isSeenWithVote(k: Keeper, turn: Turn): boolean {
  const own = ownLink(k);
  if (seenSince(own, own.vote?.grantedAt ?? own.openedAt)) return true;
  observe(k, turn, own, 0);
  return false;
}

/**
 * A WAL receiver that keeps streaming from somebody else although primary_conninfo says otherwise (paused or blocked
 * replay keeps the old stream alive): only this worker can end that process.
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
