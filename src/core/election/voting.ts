/** Second phase of an election: a majority of the votes, the own one included, or nothing. */

import { watchVoters } from '../detection/polling.js';
import { isAskedToPromote, mustBeRemade } from '../history/ranking.js';
import {
  hasResigned,
  heldVoters,
  isForced,
  leaseOverAt,
  neededVotes,
  resignationsOf,
  tryVotes,
} from '../lease/lease.js';
import { isNoticeGoing } from '../lease/notice.js';
import { linkOf, masterLink, observe, ownLink, seenSince, votersOf } from '../links/links.js';
import { due, note, randomBetween, type Turn, wake } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import { isHandedTo } from '../model/plan.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, pollDeadlineMs, type Voter } from '../model/types.js';
import { abandon, enterPhase, isFresh } from './election-round.js';
import { needsMoreVotes } from './overtaken.js';

/** How long to try for votes that a dying worker is about to give back. */
const voteBoundMs = 400;
/** A stop takes longer than a crash, and the votes come when it is over. */
const handedVoteBoundMs = 3000;
const handedPauseMs = 100;
/** Whoever stands beside this node gives its votes back after `voteBoundMs`, and tries again. */
const rivalsBoundMs = 1500;

export function walkVote(k: Keeper, turn: Turn, e: Election): void {
  const voters = votersOf(k);
  const claim = e.cause === 'claim';
  // Waiting under hold for nodes that are to be copied from here: their votes are left to their own workers.
  const patient = claim && e.giveUpAt === null;
  const asked = voters.filter((voter) => !patient || !isLeftToItsWorker(k, voter));
  // With all votes a claim keeps its epoch.
  const wantsMore = needsMoreVotes(k) || [...k.links.values()].some((link) => isNoticeGoing(k, link));
  const boundMs = voteBoundOf(k, wantsMore);
  if (!due(k, turn, e.phaseAt + boundMs)) tryVotes(k, turn, asked, claim ? 50 : votePauseMs(k, e));
  const needed = neededVotes(k);
  const held = heldVoters(k);
  // The looks that the freeze needs, while the other votes are still on their way.
  for (const voter of held) {
    const link = linkOf(k, voter.name);
    if (link !== undefined && !isFresh(k, e, link)) observe(k, turn, link, 0);
  }
  const tookMs = Math.round(k.now - e.phaseAt);
  const ownHeld = held.some((voter) => voter.name === k.settings.name);
  if (ownHeld && held.length >= needed) {
    const undecided = asked.filter((voter) => {
      const link = linkOf(k, voter.name);
      return (
        link !== undefined && link.session === 'open' && link.vote === null && link.refusedAt < e.phaseAt
      );
    });
    if (undecided.length > 0 && !due(k, turn, e.phaseAt + 100)) return;
    if (wantsMore && !due(k, turn, e.phaseAt + boundMs)) return;
    if (!e.sent.has('held'))
      note(k, turn, 'votes-held', { held: held.length, voters: voters.length, needed, tookMs });
    e.sent.add('held');
    if (awaitLease(k, turn, e)) return;
    return enterPhase(k, e, 'freeze');
  }
  if (due(k, turn, e.phaseAt + boundMs) && !isAnswerOnItsWay(k, turn, e, asked)) {
    const pauseMs = Math.round(randomBetween(k, 50, 250));
    if (e.round < 2) note(k, turn, 'votes-refused', { held: held.length, needed, tookMs, pauseMs });
    abandon(k, turn, e, pauseMs);
  }
}

function voteBoundOf(k: Keeper, wantsMore: boolean): number {
  if (isHandedTo(k.registry, k.settings.name)) return handedVoteBoundMs;
  return wantsMore ? rivalsBoundMs : voteBoundMs;
}

/** The votes of a crashed master come within moments. Later it is somebody else who has them, and needs the processors for it. */
function votePauseMs(k: Keeper, e: Election): number {
  return k.now - e.phaseAt < 150 ? 8 : 25;
}

/**
 * A vote takes several round trips: that of a voter far away, or of a slow one, comes when the others have long refused. To give up before
 * would end its session, and so on in every round.
 */
function isAnswerOnItsWay(k: Keeper, turn: Turn, e: Election, asked: readonly Voter[]): boolean {
  return asked.some(({ name }) => {
    const busy = linkOf(k, name)?.busy;
    if (busy?.command.kind !== 'try-vote' || busy.sentAt < e.phaseAt) return false;
    return !due(k, turn, busy.sentAt + pollDeadlineMs(k.settings));
  });
}

/**
 * True while the former master's lease may still run. With sync on, what that one acknowledges needs nodes that follow this one by then. With sync off
 * only its lease stops it. Judged with the votes, and from scratch once more when every vote has answered and the row in force is known: that
 * may have ended sync or have other voters, and a resignation may have rested on a vote that was reset.
 */
export function awaitLease(k: Keeper, turn: Turn, e: Election): boolean {
  const { oldMaster } = e;
  if (e.cause === 'claim' || oldMaster === null || oldMaster === k.settings.name) return false;
  if (k.registry === null || (k.registry.syncNeeded > 0 && !e.lossAccepted)) return false;
  if (hasLetGo(k, e, oldMaster)) return false;
  return awaitSilence(k, turn, e, oldMaster) || awaitProof(k, turn, e, oldMaster);
}

/** It has T after anybody last saw it or its worker. The votes go back meanwhile: it may be there, and ask for them. */
function awaitSilence(k: Keeper, turn: Turn, e: Election, oldMaster: string): boolean {
  // Given up by an operator's word, it is no voter any more: that it was silent for T was asked before.
  const lastAlive = masterLink(k)?.lastAlive ?? (isForced(k) ? Number.NEGATIVE_INFINITY : k.now);
  const pauseMs = Math.max(lastAlive, k.seenByPeerAt) + failoverTimeMs(k.settings) - k.now;
  if (pauseMs <= 0 || isNeverSilent(k, oldMaster)) return false;
  // A master that hands over resigns; one of its sessions may just be missing.
  const handed = isHandedTo(k.registry, k.settings.name);
  const what = handed ? 'asking again' : 'waiting for T';
  note(k, turn, 'election-aborted', { why: `the lease of ${oldMaster} may still run; ${what}` });
  abandon(k, turn, e, handed ? Math.min(handedPauseMs, pauseMs) : pauseMs);
  return true;
}

/** The worker of a dead master lives, and reaches too few voters for its resignation to count. */
function isNeverSilent(k: Keeper, oldMaster: string): boolean {
  const isDead = k.now - k.seenMasterAt >= failoverTimeMs(k.settings);
  return isDead && resignationsOf(k, oldMaster) > 0 && !isForced(k);
}

/**
 * Silence proves nothing: this worker may have missed words. As a rule its notices have run out by now; else the votes are kept until no lease can
 * be left.
 */
function awaitProof(k: Keeper, turn: Turn, e: Election, oldMaster: string): boolean {
  const until = leaseOverAt(k, oldMaster);
  if (due(k, turn, until)) {
    if (!e.sent.delete('outwaits')) return false;
    // What was looked at before the wait says nothing any more.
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
 * It is to be copied from here, and its worker takes its vote for that. One that was counted in a later election waits for the
 * outcome of that one, which may wait for this server: it leaves when this one has fought for an epoch above its ballot.
 */
function isLeftToItsWorker(k: Keeper, { name }: Voter): boolean {
  const obs = linkOf(k, name)?.obs;
  const ours = ownLink(k).obs;
  if (name === k.settings.name || !obs || ours === null) return false;
  return mustBeRemade(obs, ours) && obs.ballot <= (ours.registry?.epoch ?? 0);
}

/** The former master: seen as a standby that nobody has asked to promote, or its worker has resigned. */
export function hasLetGo(k: Keeper, e: Election, oldMaster: string): boolean {
  // By a look of this round: what it was before says nothing of a server that was promoted since.
  const link = masterLink(k);
  const obs = link !== undefined && seenSince(link, e.startedAt) ? link.obs : null;
  return (obs?.inRecovery === true && !isAskedToPromote(obs)) || hasResigned(k, oldMaster);
}
