/**
 * Votes and the lease. A vote is an advisory lock in a session. It is valid for lease_ttl - margin after its
 * last answered renewal was sent, by this worker's monotonic clock. The lease is a majority of valid votes.
 */

import { allServers, endSession, linkOf, observe, seenSince, votersOf } from '../links/links.js';
import { noticePollMs, voteExpiresAt } from '../links/renewal.js';
import { due, isIdle, note, outlastsVote, send, type Turn, wake } from '../links/turn.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { failoverTimeMs, type Quorum, type Registry, type Voter } from '../model/types.js';
import { noticeEndsAt, noticeSent, noticeWanted } from './notice.js';
import { areTwoNodes, handOverName, isPair } from './two-nodes.js';

export function majorityOf(voters: readonly Voter[]): number {
  return Math.floor(voters.length / 2) + 1;
}

/** Whether the voters are the reduced set of a forced failover. */
export function isForced(k: Keeper): boolean {
  return k.forced !== null && k.registry === k.forced.forced;
}

export function neededVotes(k: Keeper): number {
  const { registry, settings } = k;
  if (registry === null) return 1;
  // If two voters are left by a forced failover, both may have received a failover request.
  const needsMajority = isForced(k) || (settings.quorum === 'auto' && !k.hasTieBreak);
  return needsMajority ? majorityOf(registry.voters) : neededOf(registry, settings.quorum);
}

/**
 * The votes that keep a running master. With quorum = auto, the master of two nodes has the tie-break (tie-break.ts).
 * With quorum = survivor either node may lead, but not while a third voter is being added or replaced.
 */
export function neededOf(registry: Registry, quorum: Quorum): number {
  const isOneEnough =
    quorum === 'auto' ? areTwoNodes(registry.voters) : quorum === 'survivor' && isPair(registry);
  return isOneEnough ? 1 : majorityOf(registry.voters);
}

function goodUntil(k: Keeper, link: Link): number {
  return link.vote === null ? Number.NEGATIVE_INFINITY : voteExpiresAt(k, link.vote);
}

export function isVoteGood(k: Keeper, link: Link): boolean {
  return goodUntil(k, link) > k.now;
}

/**
 * The voter has not been polled since its vote was granted. Other workers could change it until the grant.
 */
export function isNewlyHeld(link: Link): boolean {
  return link.vote !== null && !seenSince(link, link.vote.grantedAt);
}

/** Reports that the lease has expired. `what` says what the worker does about it. */
export function noteLapse(k: Keeper, turn: Turn, what: string): void {
  const counts = { held: heldVoters(k).length, voters: votersOf(k).length, needed: neededVotes(k) };
  note(k, turn, 'lease-lapsed', { ...counts, what });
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

/**
 * A voting witness without a cluster state may have been replaced while this node was away. It counts for no lease
 * of a master. An election has its own rule for it, which an operator can overrule (repoint.ts).
 */
export function isEmptyWitness(k: Keeper, link: Link): boolean {
  if (link.witness === null || link.observation?.registry !== null || k.role.kind === 'electing')
    return false;
  return votersOf(k).some(({ name }) => name === link.voter);
}

/** When the lease expires: the n-th latest expiry among the votes, where n is a majority. */
export function leaseUntil(k: Keeper): number {
  const best: number[] = [];
  for (const voter of votersOf(k)) {
    const link = linkOf(k, voter.name);
    const until =
      link === undefined || isEmptyWitness(k, link) ? Number.NEGATIVE_INFINITY : goodUntil(k, link);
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
 * Invalidates every vote after the host was suspended, since the monotonic clock does not show for how long.
 * An answer that is still in flight renews nothing, because its command was sent before the suspension.
 */
export function expireVotes(k: Keeper): void {
  k.fencingWindow = null;
  k.disturbedAt = k.now;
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
      if (outlastsVote(k, link)) releaseVote(k, turn, link);
      else endSession(k, turn, link);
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

/** Tries for every vote not held, with a pause of `everyMs` after a refusal. Each try may wait for `waitMs`. */
export function tryVotes(k: Keeper, turn: Turn, voters: readonly Voter[], everyMs: number, waitMs = 0): void {
  for (const voter of voters) {
    const link = linkOf(k, voter.name);
    if (link === undefined || link.session !== 'open' || link.vote !== null) continue;
    // Only a poll on this very session shows that the server is the registered witness.
    if (voter.kind === 'witness' && !Number.isFinite(link.observedAt)) {
      observe(k, turn, link, 0);
      continue;
    }
    if (due(k, turn, link.refusedAt + everyMs) && isIdle(link))
      send(k, turn, link, { kind: 'try-vote', nodes: resigningNames(k), waitMs });
  }
}

function resigningNames({ registry }: Keeper): readonly string[] {
  const names = [...allServers(registry).keys()];
  return registry !== null && areTwoNodes(registry.voters) ? [...names, handOverName(registry)] : names;
}

/**
 * A restarted server has forgotten its locks, and an earlier holder may trust its vote for up to lease_ttl.
 * So nobody takes the vote of a server that is younger than that. Two exceptions are harmless, both for the
 * local server: this worker held the vote until the restart, or the server is the only voter.
 */
function isTooYoung(k: Keeper, link: Link, shownAgeMs: number): boolean {
  // The age comes from the server's wall clock, which may have been set back. A server is at least as old as
  // a session on it.
  const birthAgeMs = Math.max(shownAgeMs, link.session === 'open' ? k.now - link.openedAt : 0);
  if (birthAgeMs >= k.settings.leaseTtlMs) return false;
  if (link.voter !== k.settings.name) return true;
  const soleVoter = votersOf(k).length <= 1;
  return !soleVoter && k.now - link.lastHeldAt >= k.settings.leaseTtlMs;
}

/** How much longer the local server is too young to vote, in ms; 0 = old enough, or not known. */
export function msUntilLocalServerMayVote(k: Keeper): number {
  const link = linkOf(k, k.settings.name);
  if (link?.observation === undefined || link.observation === null || link.session !== 'open') return 0;
  const ageMs = Math.max(link.observation.birthAgeMs + (k.now - link.observedAt), k.now - link.openedAt);
  return isTooYoung(k, link, ageMs) ? k.settings.leaseTtlMs - ageMs : 0;
}

/**
 * Whether that node's resignation is on a majority of voters whose votes this worker holds (resignation.ts).
 * A free vote proves nothing: if a firewall resets the session on the voter's side only, the holder trusts
 * the vote until lease_ttl has passed.
 */
export function hasResigned(k: Keeper, name: string): boolean {
  return resignationsOf(k, name) >= neededVotes(k);
}

/** Counts that node's resignations on the voters whose votes this worker holds. */
export function resignationsOf(k: Keeper, name: string): number {
  return heldLinks(k).filter(({ vote }) => vote?.resigned.includes(name) === true).length;
}

/**
 * When the lease of `name` has certainly ended; a null name means any node's lease. Requires a majority of
 * votes. That lease was last renewed before these votes were granted, or before a notice to its holder. The
 * wait is T, which exceeds every lease_ttl: the holder's may be longer than ours while operators change it.
 */
export function leaseOverAt(k: Keeper, name: string | null): number {
  const held = heldLinks(k);
  const ends = held.map((link) => {
    const byVote = (link.vote?.grantedAt ?? k.now) + failoverTimeMs(k.settings);
    return name === null ? byVote : Math.min(byVote, noticeEndsAt(k, link, name));
  });
  // Wait for every held vote in two cases, because the lease may rest on any one of them. A rival may have
  // used another set of voters. And the voters of a forced failover are not a majority of the original ones.
  const isMajorityEnough = !isForced(k) && held.some(({ notice }) => notice?.to === name);
  const needed = Math.max(neededVotes(k), isMajorityEnough ? 0 : held.length);
  return ends.sort((a, b) => a - b)[needed - 1] ?? Number.POSITIVE_INFINITY;
}

/** Handles the answer to try-vote. */
export function ingestVote(k: Keeper, turn: Turn, arrived: Arrived): void {
  if (arrived.answer.kind !== 'vote') return;
  const link = linkOf(k, arrived.voter);
  if (link === undefined) return;
  const { endedSessions } = arrived.answer;
  if (endedSessions !== undefined)
    note(k, turn, 'vote-lock-freed', { voter: link.voter, sessions: endedSessions });
  if (!arrived.answer.granted) {
    link.refusedAt = k.now;
    return;
  }
  link.resigned = false;
  link.handedOver = undefined;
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
 * Whether a majority remains without that voter's vote. Votes with an overdue renewal do not count, because
 * they may expire soon.
 */
export function canSpare(k: Keeper, voter: Voter): boolean {
  const stay = heldVoters(k).filter(({ name }) => {
    const link = linkOf(k, name);
    const vote = link === undefined || isEmptyWitness(k, link) ? null : link.vote;
    return name !== voter.name && vote !== null && k.now - vote.renewedAt <= vote.ttlMs / 2;
  });
  return stay.length >= neededVotes(k);
}

/**
 * Releases the vote of one node that needs a rewind or a copy. That node's worker must take the vote first,
 * so no server leaves while a majority depends on it.
 */
export function releaseVoteForRejoin(k: Keeper, turn: Turn, leaves: (voter: Voter) => boolean): void {
  for (const voter of allServers(k.registry).values()) {
    const link = linkOf(k, voter.name);
    if (link === undefined || !leaves(voter) || !isVoteGood(k, link) || !sendRelease(k, turn, link)) continue;
    link.vote = null;
    return;
  }
}

/** Releases every vote with a statement, as soon as its session is idle. */
export function releaseVotes(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) releaseVote(k, turn, link);
}

export function releaseVote(k: Keeper, turn: Turn, link: Link): void {
  const trying = link.busy?.command.kind === 'try-vote';
  if (link.vote === null && !trying) return;
  link.vote = null;
  link.lastHeldAt = Number.NEGATIVE_INFINITY;
  // The pending try-vote could still be granted, so end the session.
  if (trying) endSession(k, turn, link);
  else link.releasing = !sendRelease(k, turn, link);
}

/** Releases the votes that were given up while their session was busy. */
export function finishReleases(k: Keeper, turn: Turn): void {
  for (const link of k.links.values())
    if (link.releasing) link.releasing = link.session === 'open' && !sendRelease(k, turn, link);
}

/**
 * Keeps the resignation and the notice up to date on every session that holds no vote, including new ones.
 */
export function updateVoterSignals(k: Keeper, turn: Turn): void {
  for (const link of k.links.values()) {
    if (link.vote !== null) continue;
    const isOutdated = link.resigned !== k.resigns || link.handedOver !== handOverOf(k);
    if (isOutdated || (link.notice?.to ?? null) !== noticeWanted(k, link)) sendRelease(k, turn, link);
  }
}

function handOverOf({ resigns, handOver }: Keeper): string | undefined {
  return resigns ? handOver : undefined;
}

/** Frees that session's vote, and sets this worker's current resignation and notice on it. */
export function sendRelease(k: Keeper, turn: Turn, link: Link): boolean {
  const noticeTo = noticeWanted(k, link);
  const handsOver = handOverOf(k);
  if (!send(k, turn, link, { kind: 'release', resigns: k.resigns, handsOver, noticeTo })) return false;
  link.resigned = k.resigns;
  link.handedOver = handsOver;
  noticeSent(link, noticeTo);
  return true;
}

/**
 * Whether sync is configured in the newest cluster state or on any held voter. The change that turned it off
 * may not be on a majority. The old synchronous set then still applies, and may have elected another node.
 */
export function meetsSync(k: Keeper): boolean {
  const rows = heldVoters(k).map(({ name }) => linkOf(k, name)?.observation?.registry);
  return [k.registry, ...rows].some((row) => (row?.syncWished ?? 0) > 0);
}
