/** One round of an election: how it begins, changes its phase, is given up, and what of it may be believed. */

import { isPointedAt } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { meetsSync, releaseVotes } from '../lease/lease.js';
import { linkOf, ownLink, seenSince } from '../links/links.js';
import { due, note, send, type Turn, wake } from '../links/turn.js';
import type { Election, ElectionPhase } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { enterStandby, retire } from '../own-server/own-server.js';

/** Where a mistake in the files keeps it from taking effect each try takes a second of the only session there. */
const holdEveryMs = 5000;

export function startElection(
  k: Keeper,
  turn: Turn,
  cause: Election['cause'],
  claimSince: number | null,
  readSince: number,
): void {
  const giveUpAt = claimSince === null ? null : claimSince + failoverTimeMs(k.settings);
  k.role = {
    kind: 'electing',
    cause,
    phase: 'gather',
    startedAt: readSince,
    phaseAt: k.now,
    since: k.now,
    giveUpAt,
    round: 0,
    pauseUntil: k.now,
    oldMaster: k.registry?.master ?? null,
    baseEpoch: k.registry?.epoch ?? 0,
    epoch: 0,
    keepEpoch: false,
    outbid: new Set(),
    frozen: new Set(),
    balloted: new Set(),
    aheadOf: null,
    file: null,
    wishRead: false,
    hookAsked: false,
    mustHold: false,
    holdAskedAt: Number.NEGATIVE_INFINITY,
    holdWritten: false,
    byOperator: false,
    lossAccepted: false,
    holdProven: false,
    rivalsUntil: Number.NEGATIVE_INFINITY,
    sent: new Set(),
    sentTo: { pointed: new Set(), stopped: new Set(), resumed: new Set() },
    writtenLsn: null,
    flushedAt: null,
    sync: null,
    judgedBy: null,
    marks: new Map(),
  };
  k.leads = false;
  wake(k, turn, k.now);
}

export function enterPhase(k: Keeper, e: Election, phase: ElectionPhase): void {
  e.marks.set(e.phase, Math.round(k.now - e.since));
  e.phase = phase;
  e.phaseAt = k.now;
  e.sent.clear();
  for (const nodes of Object.values(e.sentTo)) nodes.clear();
}

/** Nothing was promoted or written for it yet. */
export function isUndecided(e: Election): boolean {
  return e.phase === 'gather' || e.phase === 'vote' || e.phase === 'catch-up' || e.phase === 'freeze';
}

/** pg_promote was sent, or the row of the epoch is under way or written. */
export function mayHaveLeftRecovery({ phase, sent }: Election): boolean {
  return sent.has('promote') || phase === 'epoch' || phase === 'establish' || phase === 'names';
}

/** Gives everything back. A failover goes back to watching; a claim tries again until its time is up. */
export function abandon(
  k: Keeper,
  turn: Turn,
  e: Election,
  pauseMs: number,
  blocked: string | null = null,
): void {
  releaseVotes(k, turn);
  if (e.cause === 'failover') {
    enterStandby(k, k.now + pauseMs);
    if (k.role.kind === 'standby') k.role.blocked = blocked;
    wake(k, turn, k.now + pauseMs);
    return;
  }
  enterPhase(k, e, 'gather');
  // What was frozen or marked in this round was so under votes that are given back now.
  forgetEpoch(e);
  e.pauseUntil = k.now + pauseMs;
  e.startedAt = k.now + pauseMs;
  e.round += 1;
  wake(k, turn, e.pauseUntil);
}

/** The freeze begins again with the votes in hand, by new looks. To give them back would have a slow voter come late in every round. */
export function chooseAnew(k: Keeper, turn: Turn, e: Election): void {
  forgetEpoch(e);
  e.startedAt = k.now;
  enterPhase(k, e, 'freeze');
  wake(k, turn, k.now);
}

function forgetEpoch(e: Election): void {
  e.frozen.clear();
  e.balloted.clear();
  e.epoch = 0;
}

/** A hold that was found may be out of the files: the worker before died between ALTER SYSTEM and the reload, and the next reload would end it. */
export function isUnderHold(k: Keeper, e: Election): boolean {
  return e.holdWritten && ownLink(k).obs?.names === holdNames;
}

/** A claim that did not succeed at once, or follows a lapse: until it succeeds this server acknowledges nothing. */
export function holdMeanwhile(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  if (own.obs === null || own.obs.inRecovery || isUnderHold(k, e)) return;
  // Names while no row knows of a wish are the user's own and not read yet: the hold would take their place for good. A claim without an end
  // has nothing else to keep it from acknowledging beside somebody.
  const maySpare = e.giveUpAt !== null && !e.mustHold && own.obs.names !== holdNames;
  if (maySpare && (k.registry?.syncWish ?? '') === '' && own.obs.names !== '' && !meetsSync(k)) return;
  if (!due(k, turn, e.holdAskedAt + holdEveryMs)) return;
  if (send(k, turn, own, { kind: 'set-names', names: holdNames })) e.holdAskedAt = k.now;
  else wake(k, turn, k.now + 5);
}

/** A claim that cannot succeed: the server may not stay writable. Its votes go when it is dead, not before. */
export function failClaim(k: Keeper, turn: Turn, why: string): void {
  note(k, turn, 'claim-failed', { why });
  retire(k, turn);
}

/**
 * Is what is known of that voter of this round, and asked for since the last of the votes came? Before, others could change it; and by a
 * vote that was still the master's, a row that this voter has flushed could be confirmed (confirmation.ts).
 */
export function isFresh(k: Keeper, e: Election, link: Link): boolean {
  const grants = [...k.links.values()].map(({ vote }) => vote?.grantedAt ?? e.startedAt);
  return link.vote !== null && seenSince(link, Math.max(e.startedAt, ...grants));
}

/**
 * Promoted, and the epoch cannot be put on a majority: commits wait, so this server hurts nobody while it asks again
 * without a bound. The others may be copied from it meanwhile; a newer epoch ends it.
 */
export function waitUnderHold(k: Keeper, turn: Turn, pauseMs = 0): void {
  releaseVotes(k, turn);
  startElection(k, turn, 'claim', null, k.now);
  if (k.role.kind !== 'electing') return;
  k.role.round = 2;
  k.role.pauseUntil = k.now + pauseMs;
  k.role.startedAt = k.role.pauseUntil;
  wake(k, turn, k.role.pauseUntil);
}

/** A master whose lease lapsed while sync is on: hold, end sessions, ask again for a bounded time. */
export function enterReclaim(k: Keeper, turn: Turn, lapsedAt: number): void {
  claimUnderHold(k, turn, lapsedAt - k.settings.leaseTtlMs);
}

/** A claim that ends T after `since`, and whose first act is the hold. */
export function claimUnderHold(k: Keeper, turn: Turn, since: number): void {
  startElection(k, turn, 'claim', since, k.now);
  if (k.role.kind !== 'electing') return;
  k.role.round = 1;
  k.role.mustHold = true;
  holdMeanwhile(k, turn, k.role);
}

/** Positive evidence only: a WAL receiver that streams from this node, under this ballot. */
export function isFrozen(link: Link, self: Voter, epoch: number): boolean {
  const { obs } = link;
  if (obs?.registry == null) return false;
  return isPointedAt(obs, self) && obs.ballot === epoch && streamsFrom(obs, self);
}

/** The newest epoch's master with its data: frozen behind this node, or this node itself. */
export function formerMasterIsHere(
  k: Keeper,
  e: Election,
  registry: Registry,
  here: ReadonlySet<string>,
): boolean {
  if (registry.master === null || !here.has(registry.master)) return false;
  if (k.masterLostWalIn === registry.epoch) return false;
  const obs = linkOf(k, registry.master)?.obs;
  const isSelf = registry.master === k.settings.name;
  if (!obs || obs.registry?.epoch !== registry.epoch) return false;
  return isSelf ? e.cause === 'claim' || obs.readToEnd : obs.inRecovery && obs.readToEnd;
}
