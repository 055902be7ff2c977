/**
 * Sync off: who fought for an epoch since the last row may have been promoted, and acknowledges at once. Its votes may be
 * free on their voters' side while it still believes in them (reset connections), so its lease is waited for like a
 * master's. One that met a row that wishes sync acknowledges nothing before its own row is on a majority, and that row is seen.
 */

import { followsNobody, isPointedAt } from '../detection/following.js';
import { watchVoters } from '../detection/polling.js';
import { ballotOf } from '../history/ballot.js';
import { hasUnrecordedPromotion, isAskedToPromote } from '../history/ranking.js';
import { hasResigned, heldLinks, heldVoters, leaseOverAt } from '../lease/lease.js';
import { everybody, linkOf, votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import type { Registry, Voter } from '../model/types.js';
import { enterPhase, holdMeanwhile, isFresh } from './election-round.js';

/** The votes are kept meanwhile. */
export function awaitRivals(k: Keeper, turn: Turn, e: Election): boolean {
  const until = rivalsEndAt(k, e);
  e.rivalsUntil = until;
  if ((k.registry?.syncWished ?? 0) > 0 && foughtOver(k).every(showedSyncToRival)) return false;
  if (k.now >= until) {
    if (!e.sent.has('rivals')) return false;
    // What was looked at before the wait says nothing any more.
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

/** The row in force says that sync is off, and what was known before was older: the rivals of that time are waited for now. */
export function awaitLateRivals(k: Keeper, turn: Turn, e: Election, row: Registry): boolean {
  if (row.syncWished > 0 || k.now >= e.rivalsUntil) return false;
  return isWaiting(k, turn, e, e.rivalsUntil);
}

/** Everybody is looked at meanwhile, and the votes are kept. */
function isWaiting(k: Keeper, turn: Turn, e: Election, until: number): boolean {
  if (e.cause === 'claim') holdMeanwhile(k, turn, e);
  watchVoters(k, turn);
  return !due(k, turn, until);
}

/**
 * The ballot of this election is on that voter. One that was sent and not answered may have got lost: then what is seen there later is
 * of somebody who fought for the same epoch.
 */
export function ingestBallot(k: Keeper, e: Election, { voter, command, answer }: Arrived): void {
  const link = linkOf(k, voter);
  if (link === undefined || answer.kind === 'busy' || e.epoch === 0) return;
  // It has taken the place of a rival's that was not waited for: the next round may know that sync is off.
  if (k.now < e.rivalsUntil) return;
  const isPointed = command.kind === 'follow' && ballotOf(command.conninfo) === e.epoch;
  if (isPointed || (command.kind === 'write-witness' && command.ballot === e.epoch)) link.foughtFor = e.epoch;
}

/** A vote has come after the epoch was chosen, and its voter was counted in an election that this one knew nothing of. */
export function meetsLateBallot(k: Keeper, e: Election): boolean {
  const late = heldVoters(k).filter(({ name }) => !e.outbid.has(name));
  for (const { name } of late) e.outbid.add(name);
  return late.some(({ name }) => (linkOf(k, name)?.obs?.ballot ?? 0) > e.baseEpoch);
}

/** Held voters that show a ballot above every row that is not this worker's own: somebody fought for that epoch. */
function foughtOver(k: Keeper): readonly Link[] {
  const epoch = k.registry?.epoch ?? 0;
  return heldLinks(k).filter(
    ({ obs, foughtFor }) => obs !== null && obs.ballot > epoch && obs.ballot !== foughtFor,
  );
}

/** Else the row that switched sync on may have been on no majority, and whoever wrote that ballot was promoted without the hold (`willSync`). */
function showedSyncToRival({ obs }: Link): boolean {
  return (obs?.registry?.syncWished ?? 0) > 0;
}

/** Nodes that may be promoted, or were: neither held in recovery, unless they were asked to leave it, nor known to have resigned. */
function rivals(k: Keeper, e: Election): readonly Voter[] {
  const held = new Set(heldVoters(k).map(({ name }) => name));
  // The row that took its vote away, or gave it one, may be on no majority.
  const before = foughtOver(k).flatMap(({ obs }) => [...everybody(obs?.registry ?? null).values()]);
  const all = new Map([...before, ...votersOf(k)].map((voter) => [voter.name, voter]));
  return [...all.values()].filter(({ kind, name }) => {
    if (kind !== 'node' || name === k.settings.name || hasResigned(k, name)) return false;
    const link = linkOf(k, name);
    if (!held.has(name) || link === undefined || !isFresh(k, e, link) || link.obs === null) return true;
    return !link.obs.inRecovery || isAskedToPromote(link.obs);
  });
}

/** It was pointed at a candidate that no row names any more: that one's stream may have brought its removal, and it was promoted all the same. */
function followsUnknown(k: Keeper, { obs }: Link): boolean {
  if (obs === null || obs.primaryConninfo.trim() === '') return false;
  // Who has got the promotion leaves such a source by itself (leaving.ts), and nothing tells any more whom it followed.
  if (followsNobody(obs)) return hasUnrecordedPromotion(obs) && obs.inRecovery;
  return ![...votersOf(k), ...everybody(obs.registry).values()].some((node) => isPointedAt(obs, node));
}

function rivalsEndAt(k: Keeper, e: Election): number {
  if (foughtOver(k).length === 0) return Number.NEGATIVE_INFINITY;
  if (foughtOver(k).some((link) => followsUnknown(k, link))) return leaseOverAt(k, null);
  return Math.max(...rivals(k, e).map(({ name }) => leaseOverAt(k, name)));
}
