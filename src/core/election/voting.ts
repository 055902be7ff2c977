/**
 * The `vote` phase of an election: gets a majority of the votes, including the local one, or frees them all.
 */

import { watchVoters } from '../detection/polling.js';
import { streamsFrom } from '../detection/suspicion.js';
import { isAskedToPromote, needsRewindOrCopy, restriction } from '../history/ranking.js';
import {
  hasResigned,
  heldVoters,
  isForced,
  leaseOverAt,
  neededVotes,
  resignationsOf,
  tryVotes,
} from '../lease/lease.js';
import { isNoticeEnding } from '../lease/notice.js';
import { mayGetTieBreak } from '../lease/tie-break.js';
import { isAwaited, linkOf, masterLink, observe, ownLink, seenSince, votersOf } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { due, note, randomBetween, type Turn, wake } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import { isHandedTo } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, pollTimeoutMs, type Voter } from '../model/types.js';
import { abandon, enterPhase, isFresh } from './election-round.js';
import { needsMoreVotes } from './overtaken.js';

/** How long to try for votes that a dying worker is about to give back. */
export const voteTimeoutMs = 400;
/** The limit in a switchover. A clean stop takes longer than a crash, and the votes are freed after it. */
const handedVoteTimeoutMs = 3000;
const handedPauseMs = 100;
const remainingVotesTimeoutMs = 100;
const nextGrantMs = 15;
const roundTripsPerVote = 10;
/** Long enough for a competing candidate to free its votes, which it does after `voteTimeoutMs`. */
const rivalsTimeoutMs = 1500;

export function stepVote(k: Keeper, turn: Turn, e: Election): void {
  const voters = votersOf(k);
  const claim = e.cause === 'claim';
  // A claim without a deadline leaves the votes of nodes that must be copied to their own workers.
  const patient = claim && e.giveUpAt === null;
  const asked = voters.filter((voter) => !patient || !isLeftToItsWorker(k, voter));
  const wantsMore =
    needsMoreVotes(k) || lacksMembers(k, e) || [...k.links.values()].some((link) => isNoticeEnding(k, link));
  const timeoutMs = stretched(k, voteTimeoutOf(k, e, wantsMore));
  if (!due(k, turn, e.phaseAt + timeoutMs))
    tryVotes(k, turn, asked, stretched(k, claim ? 50 : votePauseMs(k, e)), claim ? 0 : voteWaitMs(k, e));
  const needed = neededVotes(k);
  const held = heldVoters(k);
  const awaitsMore = awaitRemainingVotes(k, turn, e, asked);
  // Send the polls that the `freeze` phase needs. Each further grant would outdate them (`isFresh`).
  for (const voter of awaitsMore ? [] : held) {
    const link = linkOf(k, voter.name);
    if (link !== undefined && !isFresh(k, e, link)) observe(k, turn, link, 0);
  }
  const tookMs = Math.round(k.now - e.phaseAt);
  const ownHeld = held.some((voter) => voter.name === k.settings.name);
  if (ownHeld && held.length >= needed) {
    if (awaitsMore) return;
    if (wantsMore && !due(k, turn, e.phaseAt + timeoutMs)) return;
    if (!e.sent.has('held'))
      note(k, turn, 'votes-held', { held: held.length, voters: voters.length, needed, tookMs });
    e.sent.add('held');
    if (awaitLease(k, turn, e)) return;
    return enterPhase(k, e, 'freeze');
  }
  const master = masterLink(k);
  if (ownHeld && mayGetTieBreak(k) && master !== undefined && master.session !== 'open') {
    // This calls an operator. A server that has just crashed is back sooner.
    if (k.now - master.lastAlive >= failoverTimeMs(k.settings))
      note(k, turn, 'no-tie-break', { master: master.voter, self: k.settings.name });
    return abandon(k, turn, e, randomBetween(k, 200, 500));
  }
  if (due(k, turn, e.phaseAt + timeoutMs) && !isAnswerOnItsWay(k, turn, e, asked)) {
    const pauseMs = Math.round(stretched(k, randomBetween(k, 50, 250)));
    if (e.round < 2) note(k, turn, 'votes-refused', { held: held.length, needed, tookMs, pauseMs });
    abandon(k, turn, e, pauseMs);
  }
}

/**
 * True while a candidate waits for the other votes. With all of them a claim keeps its epoch.
 *
 * A restarted worker claims while its server commits, and with sync on a new epoch would hold those commits. So it
 * waits longer, also for its first login on a voter. The majority has postponed the guard's deadline by then.
 */
function awaitRemainingVotes(k: Keeper, turn: Turn, e: Election, asked: readonly Voter[]): boolean {
  const isCommitting = e.cause === 'claim' && e.round === 0 && (k.registry?.syncNeeded ?? 0) > 0;
  const links = asked.flatMap(({ name }) => linkOf(k, name) ?? []);
  const undecided = links.filter((link) => {
    if (link.session === 'opening') return isCommitting && link.failure === null;
    return isAwaited(k, turn, link) && link.vote === null && link.refusedAt < e.phaseAt;
  });
  const timeoutMs = isCommitting
    ? Math.min(voteTimeoutMs, pollTimeoutMs(k.settings))
    : remainingVotesTimeoutMs;
  if (undecided.length > 0 && !due(k, turn, e.phaseAt + stretched(k, timeoutMs))) return true;
  // The old master frees all votes at once, so the other grants follow closely on the first.
  const grantedAt = Math.max(...links.flatMap(({ vote }) => vote?.grantedAt ?? []));
  return (
    links.some(({ busy }) => busy?.command.kind === 'try-vote') && !due(k, turn, grantedAt + nextGrantMs)
  );
}

/**
 * True if this candidate has a majority but too few members of R (I11), and enough of the others answer. A competing
 * candidate has their votes, and frees them soon. Going on without them would only block the election.
 */
function lacksMembers(k: Keeper, e: Election): boolean {
  const { registry } = k;
  const held = heldVoters(k);
  if (e.cause === 'claim' || e.lossAccepted || registry === null || held.length < neededVotes(k))
    return false;
  const namesOf = (voters: readonly Voter[]): Set<string> => new Set(voters.map(({ name }) => name));
  const hasMaster = held.some(({ name }) => name === registry.master);
  if (restriction(registry, namesOf(held), hasMaster).satisfied) return false;
  const answering = votersOf(k).filter(({ name }) => linkOf(k, name)?.session === 'open');
  return restriction(registry, namesOf(answering), false).satisfied;
}

function voteTimeoutOf(k: Keeper, e: Election, wantsMore: boolean): number {
  if (isHandedTo(k.registry, k.settings.name)) return handedVoteTimeoutMs;
  if (wantsMore) return rivalsTimeoutMs;
  // Where polls are slow, so are the votes and the worker that has to give them back.
  return Math.max(voteTimeoutMs, Math.min(rivalsTimeoutMs, roundTripsPerVote * e.roundTripMs));
}

/**
 * Retry quickly at first, because a crashed master's votes are freed within moments. Later another candidate
 * probably has them, and needs the CPU.
 */
function votePauseMs(k: Keeper, e: Election): number {
  return Math.max(k.now - e.phaseAt < 150 ? 8 : 25, Math.min(100, e.roundTripMs / 2));
}

/** A try waits on the voter, so the vote passes to this worker as soon as the old master frees it. */
function voteWaitMs(k: Keeper, e: Election): number {
  // The holder of a majority waits for the first refusals.
  const maxMs = k.now - e.phaseAt < 50 ? 50 : 125;
  return Math.min(maxMs, Math.floor(pollTimeoutMs(k.settings) / 4));
}

/**
 * True while a request for a vote is unanswered. A distant or slow voter answers long after the others have
 * refused. Giving up earlier would end its session in every round.
 *
 * If nobody has refused, another round would do no better, so a request gets its command's whole deadline. It reads
 * pg_locks, which takes long on a server with many locks.
 */
function isAnswerOnItsWay(k: Keeper, turn: Turn, e: Election, asked: readonly Voter[]): boolean {
  const links = asked.flatMap(({ name }) => linkOf(k, name) ?? []);
  const isRefused = links.some(({ vote, refusedAt }) => vote === null && refusedAt >= e.phaseAt);
  return links.some(({ busy }) => {
    if (busy?.command.kind !== 'try-vote' || busy.sentAt < e.phaseAt) return false;
    return !isRefused || !due(k, turn, busy.sentAt + stretched(k, pollTimeoutMs(k.settings)));
  });
}

/**
 * True while the former master's lease may still run. With sync on there is no wait, because that master
 * needs standbys that will follow this node by then. With sync off, only its lease stops it.
 *
 * This is checked when the votes are won, and again when every voter has answered and the cluster state in
 * force is known. That state may have sync off or other voters, and a resignation may have relied on a vote
 * that was reset.
 */
export function awaitLease(k: Keeper, turn: Turn, e: Election): boolean {
  const { oldMaster } = e;
  if (e.cause === 'claim' || oldMaster === null || oldMaster === k.settings.name) return false;
  if (k.registry === null || (k.registry.syncNeeded > 0 && !e.lossAccepted)) return false;
  if (hasFormerMasterSteppedDown(k, e, oldMaster)) return false;
  return awaitSilence(k, turn, e, oldMaster) || awaitProof(k, turn, e, oldMaster);
}

/**
 * Gives the old master T from when anybody last saw it or its worker. The votes are freed meanwhile, because
 * it may be alive and ask for them.
 */
function awaitSilence(k: Keeper, turn: Turn, e: Election, oldMaster: string): boolean {
  // A master that the operator gave up is no longer a voter. Its silence for T was checked before that.
  const lastAlive = masterLink(k)?.lastAlive ?? (isForced(k) ? Number.NEGATIVE_INFINITY : k.now);
  const pauseMs = Math.max(lastAlive, k.seenByPeerAt) + failoverTimeMs(k.settings) - k.now;
  if (pauseMs <= 0 || isNeverSilent(k, oldMaster)) return false;
  // In a switchover the master resigns, so one of its sessions may just be missing. Retry soon.
  const handed = isHandedTo(k.registry, k.settings.name);
  const what = handed ? 'asking again' : 'waiting for T';
  note(k, turn, 'election-aborted', { why: `the lease of ${oldMaster} may still run; ${what}` });
  abandon(k, turn, e, handed ? Math.min(handedPauseMs, pauseMs) : pauseMs);
  return true;
}

/**
 * True if the master is dead but its worker lives, and reaches too few voters for its resignation to count.
 */
function isNeverSilent(k: Keeper, oldMaster: string): boolean {
  const isDead = k.now - k.seenMasterAt >= failoverTimeMs(k.settings);
  return isDead && resignationsOf(k, oldMaster) > 0 && !isForced(k);
}

/**
 * Keeps the votes until the old master can have no lease left. Silence alone proves nothing, because this
 * worker may have missed a contact. Usually its notices have run out by now.
 */
function awaitProof(k: Keeper, turn: Turn, e: Election, oldMaster: string): boolean {
  const until = leaseOverAt(k, oldMaster);
  if (due(k, turn, until)) {
    if (!e.sent.delete('outwaits')) return false;
    // Observations from before the wait are out of date.
    e.startedAt = k.now;
    wake(k, turn, k.now);
    return true;
  }
  if (!e.sent.has('outwaits'))
    note(k, turn, 'election-outwaits', { master: oldMaster, waitMs: Math.round(until - k.now) });
  e.sent.add('outwaits');
  watchVoters(k, turn);
  return true;
}

/**
 * True if the node must be copied from here, for which its worker needs its vote. A node with the ballot of a
 * later election is an exception. It waits for the outcome of that election, which may in turn wait for this
 * server. It rejoins only when this server has stood for an epoch above its ballot.
 */
function isLeftToItsWorker(k: Keeper, { name }: Voter): boolean {
  const observation = linkOf(k, name)?.observation;
  const ours = ownLink(k).observation;
  if (name === k.settings.name || !observation || ours === null) return false;
  // A fenced node that has this promotion needs no rewind, and waits for the holder of its vote to unfence it.
  const self = votersOf(k).find((voter) => voter.name === k.settings.name);
  const hasPromotion = observation.registry?.promotionId === ours.registry?.promotionId;
  if (hasPromotion && self !== undefined && streamsFrom(observation, self)) return false;
  return needsRewindOrCopy(observation, ours) && observation.ballot <= (ours.registry?.epoch ?? 0);
}

/** True if the former master has resigned, or was seen as a standby that nobody has asked to promote. */
export function hasFormerMasterSteppedDown(k: Keeper, e: Election, oldMaster: string): boolean {
  // Use only an observation from this round, because the server may have been promoted since an older one.
  const link = masterLink(k);
  const observation = link !== undefined && seenSince(link, e.startedAt) ? link.observation : null;
  return (observation?.inRecovery === true && !isAskedToPromote(observation)) || hasResigned(k, oldMaster);
}
