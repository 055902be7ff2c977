/**
 * Waits for rivals: nodes that stood for an epoch since the last cluster state, and may have been promoted.
 *
 * With sync off, a rival acknowledges commits at once. After a connection reset, its votes may be free on the
 * voters while it still trusts them. So the candidate waits for its lease as for a master's. A rival that saw
 * sync desired needs no wait. It acknowledges nothing until its cluster state is on a majority, where this
 * election would see it.
 */

import { followsNobody, isPointedAt } from '../detection/following.js';
import { watchVoters } from '../detection/polling.js';
import { parseBallotEpoch } from '../history/ballot.js';
import { hasUnrecordedPromotion, isAskedToPromote } from '../history/ranking.js';
import { hasResigned, heldLinks, heldVoters, leaseOverAt } from '../lease/lease.js';
import { allServers, linkOf, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import type { Registry, Voter } from '../model/types.js';
import { enterPhase, holdCommitsDuringClaim, isFresh } from './election-round.js';

/** True while a rival may still have a lease. The candidate keeps its votes meanwhile. */
export function awaitRivals(k: Keeper, turn: Turn, e: Election): boolean {
  const until = rivalsEndAt(k, e);
  e.rivalsUntil = until;
  if ((k.registry?.syncWished ?? 0) > 0 && foughtOver(k).every(showedSyncToRival)) return false;
  if (k.now >= until) {
    if (!e.sent.has('rivals')) return false;
    // Observations from before the wait are out of date.
    e.startedAt = k.now;
    enterPhase(k, e, 'freeze');
    return true;
  }
  if (!e.sent.has('rivals')) {
    e.sent.add('rivals');
    const first = rivals(k, e).map(({ name }) => name);
    note(k, turn, 'election-rivals', {
      rivals: first.join(', ') || 'some node',
      waitMs: Math.round(until - k.now),
    });
  }
  return isWaiting(k, turn, e, until);
}

/**
 * Waits for the rivals after all, if the cluster state in force has sync off. `awaitRivals` may have skipped
 * the wait because of an older one.
 */
export function awaitLateRivals(k: Keeper, turn: Turn, e: Election, clusterState: Registry): boolean {
  if (clusterState.syncWished > 0 || k.now >= e.rivalsUntil) return false;
  return isWaiting(k, turn, e, e.rivalsUntil);
}

/** Keeps the votes and polls all voters until `until`. */
function isWaiting(k: Keeper, turn: Turn, e: Election, until: number): boolean {
  if (e.cause === 'claim') holdCommitsDuringClaim(k, turn, e);
  watchVoters(k, turn);
  return !due(k, turn, until);
}

/**
 * Records that this election's ballot is on the voter. Only an answered write counts. An unanswered one may
 * have been lost, and a ballot seen there later may belong to another candidate for the same epoch.
 */
export function ingestBallot(k: Keeper, e: Election, { voter, command, answer }: Arrived): void {
  const link = linkOf(k, voter);
  if (link === undefined || answer.kind === 'busy' || e.epoch === 0) return;
  // The ballot replaced that of a rival whose lease was not waited for. Leave it unrecorded, because the next
  // round may learn that sync is off.
  if (k.now < e.rivalsUntil) return;
  const isPointed = command.kind === 'follow' && parseBallotEpoch(command.conninfo) === e.epoch;
  if (isPointed || (command.kind === 'write-witness' && command.ballot === e.epoch)) link.foughtFor = e.epoch;
}

/**
 * True if a vote arrived after the epoch was chosen, and its voter has the ballot of an election that this
 * one did not know of.
 */
export function meetsLateBallot(k: Keeper, e: Election): boolean {
  const late = heldVoters(k).filter(({ name }) => !e.outbid.has(name));
  for (const { name } of late) e.outbid.add(name);
  return late.some(({ name }) => (linkOf(k, name)?.observation?.ballot ?? 0) > e.baseEpoch);
}

/** The held voters with another worker's ballot above every known epoch. Some node stood for that epoch. */
function foughtOver(k: Keeper): readonly Link[] {
  const epoch = k.registry?.epoch ?? 0;
  return heldLinks(k).filter(
    ({ observation, foughtFor }) =>
      observation !== null && observation.ballot > epoch && observation.ballot !== foughtFor,
  );
}

/**
 * True if this voter's cluster state has sync desired. If not, the state that switched sync on may have
 * missed a majority, and the author of the ballot may have been promoted without the commit hold
 * (`willSync`).
 */
function showedSyncToRival({ observation }: Link): boolean {
  return (observation?.registry?.syncWished ?? 0) > 0;
}

/**
 * The nodes that may have been promoted, or still may be. A node is ruled out if it has resigned. It is also
 * ruled out if this worker holds its vote, and it is a standby that was not asked to promote.
 */
function rivals(k: Keeper, e: Election): readonly Voter[] {
  const held = new Set(heldVoters(k).map(({ name }) => name));
  // The cluster state that removed or added a node's vote may not be on a majority.
  const before = foughtOver(k).flatMap(({ observation }) => [
    ...allServers(observation?.registry ?? null).values(),
  ]);
  const all = new Map([...before, ...votersOf(k)].map((voter) => [voter.name, voter]));
  return [...all.values()].filter(({ kind, name }) => {
    if (kind !== 'node' || name === k.settings.name || hasResigned(k, name)) return false;
    const link = linkOf(k, name);
    if (!held.has(name) || link === undefined || !isFresh(k, e, link) || link.observation === null)
      return true;
    return !link.observation.inRecovery || isAskedToPromote(link.observation);
  });
}

/**
 * True if the voter points at a candidate that no cluster state lists any more. That candidate may have
 * received its own removal and been promoted all the same.
 */
function followsUnknown(k: Keeper, { observation }: Link): boolean {
  if (observation === null || observation.primaryConninfo.trim() === '') return false;
  // A standby that has received the promotion leaves such a source by itself (leaving.ts). Nothing then shows
  // which node it followed.
  if (followsNobody(observation)) return hasUnrecordedPromotion(observation) && observation.inRecovery;
  return ![...votersOf(k), ...allServers(observation.registry).values()].some((node) =>
    isPointedAt(observation, node),
  );
}

function rivalsEndAt(k: Keeper, e: Election): number {
  if (foughtOver(k).length === 0) return Number.NEGATIVE_INFINITY;
  if (foughtOver(k).some((link) => followsUnknown(k, link))) return leaseOverAt(k, null);
  return Math.max(...rivals(k, e).map(({ name }) => leaseOverAt(k, name)));
}
