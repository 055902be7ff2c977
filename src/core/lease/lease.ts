/**
 * Votes and the lease. A vote is an advisory lock in a session; it is good, by this worker's own monotonic clock,
 * until its last answered renewal was sent + lease_ttl - margin. The lease is a majority of good votes.
 */
import { endSession, everybody, linkOf, observe, seenSince, votersOf } from '../links/links.js';
import { noticePollMs, runsOutAt } from '../links/renewal.js';
import { due, isIdle, send, type Turn, wake } from '../links/turn.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type Registry, type Voter } from '../model/types.js';
import { noticeEndsAt, noticeSent, noticeWanted } from './notice.js';

/** floor(V/2)+1; with two nodes alone and quorum = auto: 1, which keeps no guarantee. */
export function majorityOf(voters: readonly Voter[], quorum: 'auto' | 'strict'): number {
  if (quorum === 'auto' && voters.length === 2 && voters.every((voter) => voter.kind === 'node')) return 1;
  return Math.floor(voters.length / 2) + 1;
}

/** The voters are those that an operator's word goes on with. */
export function isForced(k: Keeper): boolean {
  return k.forced !== null && k.registry === k.forced.forced;
}

export function neededVotes(k: Keeper): number {
  // Of voters that were given up two may be left: each of them may have been lent the word.
  if (isForced(k)) return majorityOf(votersOf(k), 'strict');
  return k.registry === null ? 1 : neededOf(k.registry, k.settings.quorum);
}

/** Two voters beside a node or witness that is to be replaced, or does not vote yet, are no pair: no while without guarantees. */
export function neededOf({ voters, nodes }: Registry, quorum: 'auto' | 'strict'): number {
  const isPair = nodes.length <= 2 && nodes.every(({ kind }) => kind === 'node');
  return majorityOf(voters, isPair ? quorum : 'strict');
}

function goodUntil(k: Keeper, link: Link): number {
  return link.vote === null ? Number.NEGATIVE_INFINITY : runsOutAt(k, link.vote);
}

export function isVoteGood(k: Keeper, link: Link): boolean {
  return goodUntil(k, link) > k.now;
}

/** Not looked at since its vote is held: until then others could change it. */
export function isNewlyHeld(link: Link): boolean {
  return link.vote !== null && !seenSince(link, link.vote.grantedAt);
}

export function heldVoters(k: Keeper): readonly Voter[] {
  return votersOf(k).filter((voter) => {
    const link = linkOf(k, voter.name);
    return link !== undefined && isVoteGood(k, link);
  });
}

/** The sessions on which those votes are held. */
export function heldLinks(k: Keeper): readonly Link[] {
  return heldVoters(k).flatMap(({ name }) => linkOf(k, name) ?? []);
}

/** Until when a majority of votes is good: the needed-th best expiry. */
export function leaseUntil(k: Keeper): number {
  const best: number[] = [];
  for (const voter of votersOf(k)) {
    const link = linkOf(k, voter.name);
    const until = link === undefined ? Number.NEGATIVE_INFINITY : goodUntil(k, link);
    let place = best.length;
    for (; place > 0 && (best[place - 1] as number) < until; place -= 1)
      best[place] = best[place - 1] as number;
    best[place] = until;
  }
  return best[neededVotes(k) - 1] ?? Number.NEGATIVE_INFINITY;
}

export function hasLease(k: Keeper): boolean {
  return votersOf(k).length > 0 && leaseUntil(k) > k.now;
}

/**
 * This machine slept, for how long its monotonic clock does not tell. No vote is good any more, and an answer that was on its way
 * makes none good again: what it answers was sent before.
 */
export function lapseVotes(k: Keeper): void {
  for (const link of k.links.values()) {
    if (link.vote !== null) link.vote.renewedAt = Number.NEGATIVE_INFINITY;
    if (link.busy !== null) link.busy = { ...link.busy, sentAt: Number.NEGATIVE_INFINITY };
  }
}

/** Renews every held vote each lease_ttl/3 and drops what has run out by our own clock. */
export function renewVotes(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) {
    if (link.vote === null) continue;
    if (!isVoteGood(k, link)) {
      endSession(k, turn, link);
      continue;
    }
    wake(k, turn, goodUntil(k, link));
    const isUnderNotice = link.underNoticeSince !== null;
    const renewAt = isUnderNotice
      ? link.lastAlive + noticePollMs(k.settings) / 4
      : link.vote.renewedAt + link.vote.ttlMs / 3;
    if (due(k, turn, renewAt)) send(k, turn, link, { kind: 'renew' });
  }
}

/** Tries for every vote not held, each at most every `everyMs`. */
export function tryVotes(k: Keeper, turn: Turn, voters: readonly Voter[], everyMs: number): void {
  for (const voter of voters) {
    const link = linkOf(k, voter.name);
    if (link === undefined || link.session !== 'open' || link.vote !== null) continue;
    // Who answers in the place of a witness is known only by a look on this very session.
    if (voter.kind === 'witness' && !Number.isFinite(link.obsAt)) {
      observe(k, turn, link, 0);
      continue;
    }
    if (due(k, turn, link.refusedAt + everyMs) && isIdle(link))
      send(k, turn, link, { kind: 'try-vote', nodes: [...everybody(k.registry).keys()] });
  }
}

/**
 * A server forgets its locks when it restarts, so while it is younger than lease_ttl an earlier holder may still count
 * on it: nobody takes its vote. Exceptions that cannot hurt: the own server, when the session that held its vote ended
 * with that restart; and a cluster of which the own server is the only voter.
 */
function isTooYoung(k: Keeper, link: Link, shownAgeMs: number): boolean {
  // Shown by that server's wall clock, which may have been set back; a session is never older than its server.
  const birthAgeMs = Math.max(shownAgeMs, link.session === 'open' ? k.now - link.openedAt : 0);
  if (birthAgeMs >= k.settings.leaseTtlMs) return false;
  if (link.voter !== k.settings.name) return true;
  const soleVoter = votersOf(k).length <= 1;
  return !soleVoter && k.now - link.lastHeldAt >= k.settings.leaseTtlMs;
}

/** How long the own server is still too young to vote, ms; 0 = old enough, or not known. */
export function ownYouthMs(k: Keeper): number {
  const link = linkOf(k, k.settings.name);
  if (link?.obs === undefined || link.obs === null || link.session !== 'open') return 0;
  const ageMs = Math.max(link.obs.birthAgeMs + (k.now - link.obsAt), k.now - link.openedAt);
  return isTooYoung(k, link, ageMs) ? k.settings.leaseTtlMs - ageMs : 0;
}

/**
 * Its worker has said so on a majority of the voters, whose votes are held here (resignation.ts). A free vote says nothing: a session that ended
 * on the voter's side alone (a firewall's reset) leaves its holder believing until ttl.
 */
export function hasResigned(k: Keeper, name: string): boolean {
  return resignationsOf(k, name) >= neededVotes(k);
}

/** On how many of the voters whose votes are held here. */
export function resignationsOf(k: Keeper, name: string): number {
  return heldLinks(k).filter(({ vote }) => vote?.resigned.includes(name) === true).length;
}

/**
 * With a majority in hand: when that node has no lease any more; null = whoever it may be. It was renewed for the last time before these votes
 * were granted, or before a notice to it. Its lease_ttl may be longer than the one here, as while people change it; T is longer than any.
 */
export function leaseOverAt(k: Keeper, name: string | null): number {
  const held = heldLinks(k);
  const ends = held.map((link) => {
    const byVote = (link.vote?.grantedAt ?? k.now) + failoverTimeMs(k.settings);
    return name === null ? byVote : Math.min(byVote, noticeEndsAt(k, link, name));
  });
  // A rival may have gone by other voters, and those that an operator's word goes on with are no majority of any lease: it may rest on each one.
  const isMajorityEnough = !isForced(k) && held.some(({ notice }) => notice?.to === name);
  const needed = Math.max(neededVotes(k), isMajorityEnough ? 0 : held.length);
  return ends.sort((a, b) => a - b)[needed - 1] ?? Number.POSITIVE_INFINITY;
}

/** Takes in the answer to a try. */
export function ingestVote(k: Keeper, turn: Turn, arrived: Arrived): void {
  if (arrived.answer.kind !== 'vote') return;
  const link = linkOf(k, arrived.voter);
  if (link === undefined) return;
  if (!arrived.answer.granted) {
    link.refusedAt = k.now;
    return;
  }
  link.resigned = false;
  if (link.underNoticeSince !== null || isTooYoung(k, link, arrived.answer.birthAgeMs)) {
    link.refusedAt = k.now;
    sendRelease(k, turn, link);
    return;
  }
  link.vote = {
    renewedAt: arrived.sentAt,
    grantedAt: k.now,
    ttlMs: arrived.answer.ttlMs ?? k.settings.leaseTtlMs,
    resigned: arrived.answer.resigned,
  };
}

/**
 * Does the majority hold without that voter's vote? Where renewals go unanswered the vote is good until it runs out, and
 * that may be soon: it is not counted.
 */
export function canSpare(k: Keeper, voter: Voter): boolean {
  const stay = heldVoters(k).filter(({ name }) => {
    const vote = linkOf(k, name)?.vote ?? null;
    return name !== voter.name && vote !== null && k.now - vote.renewedAt <= vote.ttlMs / 2;
  });
  return stay.length >= neededVotes(k);
}

/**
 * Gives back the vote of a node that is to be rewound or copied, one at a time: its worker takes it first, so that no
 * server leaves while a majority counts on it.
 */
export function letLeave(k: Keeper, turn: Turn, leaves: (voter: Voter) => boolean): void {
  for (const voter of everybody(k.registry).values()) {
    const link = linkOf(k, voter.name);
    if (link === undefined || !leaves(voter) || !isVoteGood(k, link) || !sendRelease(k, turn, link)) continue;
    link.vote = null;
    return;
  }
}

/** Gives every vote back: by a statement, where the session is idle or as soon as it is. */
export function releaseVotes(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) releaseVote(k, turn, link);
}

export function releaseVote(k: Keeper, turn: Turn, link: Link): void {
  const trying = link.busy?.command.kind === 'try-vote';
  if (link.vote === null && !trying) return;
  link.vote = null;
  link.lastHeldAt = Number.NEGATIVE_INFINITY;
  // An answer to a try could still be a vote.
  if (trying) endSession(k, turn, link);
  else link.releasing = !sendRelease(k, turn, link);
}

/** Votes that were given up while something ran on their session. */
export function finishReleases(k: Keeper, turn: Turn): void {
  for (const link of k.links.values())
    if (link.releasing) link.releasing = link.session === 'open' && !sendRelease(k, turn, link);
}

/** Resignation and notice, on the voters whose votes are not held here, and in every new session. */
export function tellVoters(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) {
    if (link.vote !== null) continue;
    if (link.resigned !== k.resigns || (link.notice?.to ?? null) !== noticeWanted(k, link))
      sendRelease(k, turn, link);
  }
}

/** Leaves that session without the vote, and with what this worker has to say there. */
export function sendRelease(k: Keeper, turn: Turn, link: Link): boolean {
  const noticeTo = noticeWanted(k, link);
  if (!send(k, turn, link, { kind: 'release', resigns: k.resigns, noticeTo })) return false;
  link.resigned = k.resigns;
  noticeSent(link, noticeTo);
  return true;
}

/** The row that ended sync may be on no majority: then the names of before are in force, and somebody may have been elected by them. */
export function meetsSync(k: Keeper): boolean {
  const rows = heldVoters(k).map(({ name }) => linkOf(k, name)?.obs?.registry);
  return [k.registry, ...rows].some((row) => (row?.syncWished ?? 0) > 0);
}
