/** Who goes first in an election, who is ahead of whom, and whether acknowledged commits could be missing. Pure values. */

import { formatLsn, type Lsn } from '../formats/lsn.js';
import { isHandedTo, isInMaintenance, priorityOf } from '../model/plan.js';
import {
  compareRegistry,
  type Observation,
  type Promotion,
  type Registry,
  type Voter,
} from '../model/types.js';
import { made, type Origin, originOf, toldOrigins } from './ballot.js';
import { hasOwnWal } from './own-wal.js';
import { isSameVoter } from './same-voter.js';

export interface Candidate extends LogEnd {
  readonly name: string;
  readonly seqno: number;
  /** Its own promotion in this epoch died before the row: it has all that a majority had, and others cannot pass it by. */
  readonly cutOff: boolean;
  /** The master gave its place to this node, after all of its WAL. */
  readonly handedOver: boolean;
  readonly formerMaster: boolean;
  readonly inSyncSet: boolean;
  /** Its replay is delayed or blocked, so it would keep the votes in vain. A pause does not count: the election ends it. */
  readonly heldUp: boolean;
  readonly priority: number;
}

export const divergedObjection =
  'was restored from an older state and needs a fresh copy (pg_keeper.diverged in postgresql.auto.conf)';

/** Why that voter may not lead, said of it; null = it may. */
export function objectionTo(voter: Voter, obs: Observation, registry: Registry): string | null {
  if (voter.kind !== 'node') return 'is a witness';
  if (!obs.inRecovery) return 'is writable, though it is not the master of the newest epoch';
  if (obs.diverged === true) return divergedObjection;
  if (isInMaintenance(registry, voter.name)) return 'is in maintenance';
  if (priorityOf(registry, voter.name, obs.priority) === 0) return 'has priority 0: never master';
  // Fenced it may lead only where no other has what it has.
  if (obs.fenced && registry.master !== voter.name && !isCutOff(obs, registry))
    return 'is fenced until it has rejoined the master';
  // It still votes and lends its data until it is out, but it leads no more.
  if (!registry.nodes.some((node) => node.name === voter.name)) return 'is to be removed';
  return null;
}

function isCutOff(obs: Observation, registry: Registry): boolean {
  return hasUnrecordedPromotion(obs) && obs.registry?.epoch === registry.epoch && !isTooLate(obs);
}

/**
 * It was promoted when it had the row of a later master already (from an archive): what was proved before says nothing of what that one has
 * written since. Where its ballot does not tell the election, one of before that row is enough: none tells of those after it.
 */
function isTooLate(obs: Observation): boolean {
  const unfinished = unfinishedOf(obs);
  if (unfinished === null || obs.registry === null) return false;
  const { epoch } = obs.registry;
  if (unfinished.epoch > 0) return unfinished.epoch < epoch;
  return toldOrigins(obs.primaryConninfo).some((told) => told.epoch < epoch);
}

/** On a timeline that no election accounts for: `pg_ctl promote` or `pg_promote()` made it, there or on its source. */
export function isManualPromotion(obs: Observation): boolean {
  const unfinished = unfinishedOf(obs);
  return unfinished !== null && unfinished.epoch <= (obs.registry?.epoch ?? 0);
}

/** A manual promotion that left the timeline of `other` before the end of that log: it lacks WAL that `other` has. */
export function forksBefore(obs: Observation, other: Observation): boolean {
  const fork = forkOf(obs);
  if (fork === null || other.diverged === true) return false;
  return isSameTimelineSpan(fork, logEndOf(other)) && fork.received < other.received;
}

/** Where the log of a manual promotion ends as far as the cluster is concerned. Null = it is none, or its fork is not known. */
function forkOf(obs: Observation): LogEnd | null {
  const timeline = obs.registry?.promotions.at(-1)?.timeline;
  if (obs.forkedAt === undefined || timeline === undefined || !isManualPromotion(obs)) return null;
  return { ...logEndOf(obs), timeline, received: obs.forkedAt, unrecorded: false };
}

/**
 * On a timeline that nobody has to wait for: its promotion came too late, or it was made by hand and lacks WAL or
 * cluster state that `ours` has.
 */
export function isLostPromotion(obs: Observation, ours: Observation): boolean {
  if (!hasUnrecordedPromotion(obs) || obs.timeline <= ours.timeline) return false;
  if (isTooLate(obs) || forksBefore(obs, ours)) return true;
  return (obs.received < ours.received || hasNewerQuorums(ours, obs.registry)) && isManualPromotion(obs);
}

/** Commits may have been acknowledged, or a master be elected, by a set that `row` knows nothing of. */
export function hasNewerQuorums({ registry }: Observation, row: Registry | null): boolean {
  if (registry === null || row === null || compareRegistry(registry, row) <= 0) return false;
  return registry.syncWished > 0 || hasOtherVoters(registry, row);
}

function hasOtherVoters({ voters }: Registry, before: Registry): boolean {
  if (voters.length !== before.voters.length) return true;
  return voters.some((voter) => !before.voters.some((known) => isSameVoter(known, voter)));
}

/** A node that may lead. */
export function candidateOf(voter: Voter, obs: Observation, registry: Registry): Candidate | null {
  if (objectionTo(voter, obs, registry) !== null) return null;
  const isLastMaster = registry.master === voter.name;
  const fork = forkOf(obs);
  return {
    name: voter.name,
    seqno: voter.seqno,
    cutOff: fork === null && isCutOff(obs, registry),
    handedOver: isHandedTo(registry, voter.name),
    formerMaster: isLastMaster && obs.registry?.epoch === registry.epoch,
    inSyncSet: registry.syncWished === 0 || registry.syncMembers.includes(voter.name),
    heldUp: obs.replayHeldUp && !obs.replayPaused,
    ...(fork ?? logEndOf(obs)),
    priority: priorityOf(registry, voter.name, obs.priority),
  };
}

/** What a log ends with: the last registry row replayed, the timeline, the position. */
export interface LogEnd {
  readonly epoch: number;
  readonly promotionId: string | null;
  readonly timeline: number;
  readonly received: Lsn;
  /** No row tells of that timeline: `promotionId` is of the one before, which other promotions may have left by the same number. */
  readonly unrecorded: boolean;
}

export function logEndOf(obs: Observation): LogEnd {
  const { registry, timeline, received } = obs;
  return {
    epoch: registry?.epoch ?? 0,
    promotionId: registry?.promotionId ?? null,
    timeline,
    received,
    unrecorded: hasUnrecordedPromotion(obs),
  };
}

/** Written after the same promotion: these two logs differ by their length only. */
function isSameTimelineSpan(a: LogEnd, b: LogEnd): boolean {
  return !a.unrecorded && a.timeline === b.timeline && a.promotionId === b.promotionId;
}

/**
 * Which log says more. In one reign the longer one. Else the newer epoch first: timeline numbers do not tell who is newer,
 * since a master that keeps its place keeps its number and two promotions may share one.
 */
export function compareWal(a: LogEnd, b: LogEnd): number {
  if (!isSameTimelineSpan(a, b)) {
    if (a.epoch !== b.epoch) return a.epoch - b.epoch;
    if (a.timeline !== b.timeline) return a.timeline - b.timeline;
  }
  return a.received < b.received ? -1 : a.received > b.received ? 1 : 0;
}

/** Everything this server has on its disk is known: read to the end, and replayed, so that its registry row is its last one. */
export function isSettled(obs: Observation): boolean {
  return !obs.inRecovery || (obs.readToEnd && obs.replayed >= obs.received);
}

/** May `theirs` be compared with a log of which everything is known? Outside one reign what is not replayed may hold a row. */
export function isComparable(theirs: Observation, ours: Observation): boolean {
  // A registry that cannot be read (a right was lost) tells nothing of what it has.
  if (theirs.registry === null || theirs.diverged === true) return false;
  return isSettled(theirs) || (theirs.readToEnd && isSameTimelineSpan(logEndOf(theirs), logEndOf(ours)));
}

/**
 * On a timeline that its registry does not know: a promotion whose row is not written yet, or never was because the
 * candidate died before. Nothing was acknowledged on it while sync was wished.
 */
export function hasUnrecordedPromotion(obs: Observation): boolean {
  const last = obs.registry?.promotions.at(-1);
  return last !== undefined && obs.timeline > last.timeline;
}

/**
 * A higher timeline number than `target`'s, or a timeline with another promotion behind it than the one of that number in
 * `target`'s history: it can only be copied afresh. PostgreSQL sees numbers alone and would stream into it.
 */
export function isOtherHistory(obs: Observation, target: Observation): boolean {
  if (obs.diverged === true) return true;
  if (obs.timeline > target.timeline || hasOwnWal(obs, target)) return true;
  if (obs.registry === null || target.registry === null) return false;
  const { promotions, promotionId } = target.registry;
  const told = promotions.find((promotion) => promotion.timeline === obs.timeline);
  const isLast = obs.timeline === target.timeline;
  if (hasUnrecordedPromotion(obs) || (isLast && hasUnrecordedPromotion(target)))
    return !isSameElection(obs, told ?? unfinishedOf(target));
  const expected = told?.id ?? (isLast ? promotionId : undefined);
  // Promoted twice without a row, it has left out a number that lies behind all that its registry tells.
  if (expected === undefined)
    return isPassedOver(obs, isSettled(target) ? [...promotions, target] : promotions);
  return obs.registry.promotionId !== expected;
}

/**
 * A timeline whose row `obs` has, and which `promotions` leave out between two others: a promotion of that number never got its row there, and
 * the next one began on it.
 */
function isPassedOver(
  { timeline, registry }: Observation,
  promotions: readonly Pick<Promotion, 'timeline'>[],
): boolean {
  const [first, last] = [promotions.at(0), promotions.at(-1)];
  if (first === undefined || last === undefined) return false;
  const hasRow = registry?.promotions.some((promotion) => promotion.timeline === timeline) === true;
  return hasRow && first.timeline < timeline && timeline < last.timeline;
}

/** The same by the newest row that is known, of a master that may be out of reach. Not for an end without a row. */
export function isLostBranch(obs: Observation, newest: Registry): boolean {
  if (obs.registry === null || obs.registry.epoch >= newest.epoch) return false;
  const told = newest.promotions.find(({ timeline }) => timeline === obs.timeline);
  if (told === undefined)
    return (
      obs.timeline > (newest.promotions.at(-1)?.timeline ?? obs.timeline) ||
      isPassedOver(obs, newest.promotions)
    );
  return told.id !== obs.registry.promotionId;
}

/** An end without a row is of that promotion's history if both tell of the same election: its epoch was fought for once. */
function isSameElection(obs: Observation, made: { timeline: number; epoch?: number } | null): boolean {
  const ours = unfinishedOf(obs);
  if (ours === null || ours.epoch === 0 || made === null) return false;
  return made.timeline === ours.timeline && made.epoch === ours.epoch;
}

/** Which election's promotion the end of that log is of, while no row tells. */
export function unfinishedOf(obs: Observation): Origin | null {
  if (!hasUnrecordedPromotion(obs)) return null;
  return { timeline: obs.timeline, epoch: originOf(obs.primaryConninfo, obs.timeline) };
}

/**
 * Promotions that were asked for there and never got a row. Each makes the first timeline that is free, which may be a later one than was told. The
 * row of another master takes none back: PostgreSQL replays all it has received, that row too, before it leaves recovery.
 */
export function promised({ primaryConninfo, registry, startedAt }: Observation): readonly Origin[] {
  return toldOrigins(primaryConninfo).filter(
    (told) =>
      told.promisedBy === startedAt &&
      registry?.promotions.some(({ epoch }) => epoch === told.epoch) !== true,
  );
}

/** Was this standby asked to promote? It may leave recovery at any time, whatever becomes of the worker that asked and whatever it is pointed at by then. */
export function isAskedToPromote(obs: Observation): boolean {
  return obs.inRecovery && promised(obs).length > 0;
}

/** Asked, and another master is there since: nothing good can come of it any more. */
export function isPromisedInVain(obs: Observation, newest: Registry): boolean {
  return (
    obs.inRecovery &&
    promised(obs).some(
      (told) => told.epoch < newest.epoch && !newest.promotions.some(({ epoch }) => epoch === told.epoch),
    )
  );
}

/** What a new ballot on that server must go on to tell. */
export function originsToKeep(obs: Observation): readonly Origin[] {
  const toCome = obs.inRecovery ? promised(obs) : [];
  const unfinished = unfinishedOf(obs);
  // The number that shows may be of the first file of what is still to come.
  if (unfinished === null || toCome.some(({ timeline }) => timeline === unfinished.timeline)) return toCome;
  return [unfinished, ...toCome];
}

/** The same for a server that streams from `source` then: it has what that one has, and may itself be promoted still. */
export function originsFrom(source: Observation, obs: Observation): readonly Origin[] {
  return [...made(originsToKeep(source)), ...(obs.inRecovery ? promised(obs) : [])];
}

/** Only its own worker can bring it back: by a rewind, or by a copy of `target`. */
export function mustBeRemade(obs: Observation, target: Observation): boolean {
  return obs.inRecovery && (obs.fenced || (isSettled(obs) && isOtherHistory(obs, target)));
}

/** Best first: a promotion that was cut off, the one that was handed over to, former master with its data, members of R, replay that is not held up, received WAL, priority, next master, seqno. */
export function rank(candidates: readonly Candidate[], preferred: string | null): readonly Candidate[] {
  return [...candidates].sort(
    (a, b) =>
      Number(b.cutOff) - Number(a.cutOff) ||
      Number(b.handedOver) - Number(a.handedOver) ||
      Number(b.formerMaster) - Number(a.formerMaster) ||
      Number(b.inSyncSet) - Number(a.inSyncSet) ||
      Number(a.heldUp) - Number(b.heldUp) ||
      compareWal(b, a) ||
      b.priority - a.priority ||
      Number(b.name === preferred) - Number(a.name === preferred) ||
      a.seqno - b.seqno,
  );
}

export function describeRanking(ranking: readonly Candidate[]): string {
  return ranking.map((c) => `${c.name}@${c.timeline}:${formatLsn(c.received)}`).join(' > ');
}

/** The check of I11: can an acknowledged commit be missing from what is here? */
export interface Restriction {
  /** |R| - k_r + 1; 0 when sync is off. */
  readonly need: number;
  readonly have: number;
  readonly awaited: readonly string[];
  readonly satisfied: boolean;
}

/** `here`: the candidate and the nodes frozen behind it. `formerMasterHere`: the newest epoch's master is among them. */
export function restriction(
  registry: Registry,
  here: ReadonlySet<string>,
  formerMasterHere: boolean,
): Restriction {
  if (registry.syncWished === 0) return { need: 0, have: 0, awaited: [], satisfied: true };
  const need = registry.syncMembers.length - registry.syncNeeded + 1;
  const present = registry.syncMembers.filter((name) => here.has(name));
  const awaited = registry.syncMembers.filter((name) => !here.has(name));
  if (need > registry.syncMembers.length && registry.master !== null) awaited.unshift(registry.master);
  return { need, have: present.length, awaited, satisfied: formerMasterHere || present.length >= need };
}
