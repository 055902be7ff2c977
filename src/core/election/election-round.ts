/**
 * One round of an election: starting it, changing its phase, abandoning it, and which observations it may
 * trust.
 */

import { isPointedAt } from '../detection/following.js';
import { streamsFrom } from '../detection/suspicion.js';
import { meetsSync, releaseVotes } from '../lease/lease.js';
import { linkOf, ownLink, seenSince } from '../links/links.js';
import { due, note, send, type Turn, wake } from '../links/turn.js';
import { type Election, type ElectionPhase, phases } from '../model/election-state.js';
import type { Keeper, Link } from '../model/state.js';
import { failoverTimeMs, holdNames, type Registry, type Voter } from '../model/types.js';
import { enterStandby, retire } from '../own-server/own-server.js';

/**
 * The pause between attempts to set the commit hold. If an error in the configuration files keeps the hold
 * from taking effect, each attempt blocks the only local session for a second.
 */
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
    connectingAt: k.now,
    lackedIdAt: null,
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
    waitsFor: null,
    roundTripMs: 0,
    file: null,
    desiredSyncRead: false,
    hookAsked: false,
    fencedBy: null,
    mustHold: false,
    holdAskedAt: Number.NEGATIVE_INFINITY,
    holdWritten: false,
    byOperator: false,
    lossAccepted: false,
    holdProven: false,
    heldFrom: null,
    rivalsUntil: Number.NEGATIVE_INFINITY,
    sent: new Set(),
    sentTo: { pointed: new Set(), stopped: new Set(), resumed: new Set(), slotless: new Set() },
    writtenLsn: null,
    writtenVersion: -1,
    flushedAt: null,
    sync: null,
    judgedBy: null,
    phaseEndsMs: new Map(),
    catchUpTarget: null,
  };
  k.leads = false;
  wake(k, turn, k.now);
}

export function enterPhase(k: Keeper, e: Election, phase: ElectionPhase): void {
  e.phaseEndsMs.set(e.phase, Math.round(k.now - e.since));
  e.phase = phase;
  e.phaseAt = k.now;
  e.sent.clear();
  for (const nodes of Object.values(e.sentTo)) nodes.clear();
}

/** True until the election enters the phases that promote the server and write the epoch. */
export function isUndecided(e: Election): boolean {
  return phases[e.phase].undecided;
}

/** pg_promote was sent, or the cluster state of the new epoch is being written or has been written. */
export function mayHaveLeftRecovery({ phase, sent }: Election): boolean {
  return sent.has('promote') || phases[phase].writes;
}

/** Frees all votes. A failover returns to the standby role. A claim tries again until its deadline. */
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
  // The re-pointing and the ballots of this round relied on the votes that were just freed.
  forgetEpoch(e);
  e.pauseUntil = k.now + pauseMs;
  e.startedAt = k.now + pauseMs;
  e.round += 1;
  wake(k, turn, e.pauseUntil);
}

/**
 * Restarts the `freeze` phase with new polls, and keeps the votes. If they were freed, a slow voter would be
 * late again in every round.
 */
export function restartRepoint(k: Keeper, turn: Turn, e: Election): void {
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

/**
 * True if this election wrote the commit hold itself and the server shows it. A hold that was merely found
 * may be missing from the files: the previous worker may have died between ALTER SYSTEM and the reload. The
 * next reload would then lift it.
 */
export function isUnderHold(k: Keeper, e: Election): boolean {
  return e.holdWritten && ownLink(k).observation?.names === holdNames;
}

/**
 * Sets the commit hold for a claim that did not succeed at once, or that follows a lapse of the lease. The
 * server then acknowledges nothing until the claim succeeds.
 */
export function holdCommitsDuringClaim(k: Keeper, turn: Turn, e: Election): void {
  const own = ownLink(k);
  if (own.observation === null || own.observation.inRecovery || isUnderHold(k, e)) return;
  // Spare a synchronous_standby_names that the operator has set and no cluster state records yet: the commit
  // hold would overwrite it for good. A claim without a deadline never spares it, because only the hold keeps
  // that server from acknowledging beside another master.
  const maySpare = e.giveUpAt !== null && !e.mustHold && own.observation.names !== holdNames;
  if (maySpare && (k.registry?.syncWish ?? '') === '' && own.observation.names !== '' && !meetsSync(k))
    return;
  if (!due(k, turn, e.holdAskedAt + holdEveryMs)) return;
  if (send(k, turn, own, { kind: 'set-names', names: holdNames })) e.holdAskedAt = k.now;
  else wake(k, turn, k.now + 5);
}

/** Fences the server of a claim that cannot succeed. The votes are freed only when it has stopped. */
export function failClaim(k: Keeper, turn: Turn, why: string): void {
  note(k, turn, 'claim-failed', { why });
  retire(k, turn);
}

/**
 * True if this worker holds the vote, and polled the voter in this round and since the last of its votes was
 * granted. Before its own grant, another worker could change the voter. And while the old master still had
 * any of these votes, it could confirm a cluster state that this voter has flushed (confirmation.ts).
 */
export function isFresh(k: Keeper, e: Election, link: Link): boolean {
  const grants = [...k.links.values()].map(({ vote }) => vote?.grantedAt ?? e.startedAt);
  return link.vote !== null && seenSince(link, Math.max(e.startedAt, ...grants));
}

/**
 * Starts a claim without a deadline, for a promoted server that cannot establish its epoch. This is safe
 * because its commits wait. Other nodes may be copied from it meanwhile. A newer epoch ends the claim.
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

/** The master's lease has lapsed with sync on: hold commits, and claim until T after the last renewal. */
export function enterReclaim(k: Keeper, turn: Turn, lapsedAt: number): void {
  claimUnderHold(k, turn, lapsedAt - k.settings.leaseTtlMs);
}

/** Starts a claim that sets the commit hold first, and ends T after `since`. */
export function claimUnderHold(k: Keeper, turn: Turn, since: number): void {
  startElection(k, turn, 'claim', since, k.now);
  if (k.role.kind !== 'electing') return;
  k.role.round = 1;
  k.role.mustHold = true;
  holdCommitsDuringClaim(k, turn, k.role);
}

/**
 * True if the node is re-pointed. Only positive evidence counts: a WAL receiver that streams from this node,
 * under this election's ballot.
 */
export function isRepointed(link: Link, self: Voter, epoch: number): boolean {
  const { observation } = link;
  if (observation?.registry == null) return false;
  return isPointedAt(observation, self) && observation.ballot === epoch && streamsFrom(observation, self);
}

/** True if the master of the newest epoch has its data, and is this node or is re-pointed to it. */
export function formerMasterIsHere(
  k: Keeper,
  e: Election,
  registry: Registry,
  here: ReadonlySet<string>,
): boolean {
  if (registry.master === null || !here.has(registry.master)) return false;
  if (k.masterLostWalIn === registry.epoch) return false;
  const observation = linkOf(k, registry.master)?.observation;
  const isSelf = registry.master === k.settings.name;
  if (!observation || observation.registry?.epoch !== registry.epoch) return false;
  return isSelf
    ? e.cause === 'claim' || observation.readToEnd
    : observation.inRecovery && observation.readToEnd;
}
