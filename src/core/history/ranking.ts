/**
 * Pure functions that rank candidates, compare WAL and histories, and check whether acknowledged commits
 * could be missing.
 */

import { formatLsn, type Lsn } from '../formats/lsn.js';
import { isHandedTo, isInMaintenance, priorityOf } from '../model/plan.js';
import {
  compareRegistry,
  type Observation,
  type Promotion,
  type Registry,
  type Voter,
} from '../model/types.js';
import { isInHomeZone } from '../model/zones.js';
import { type Origin, originOf, parseOrigins, withoutPromises } from './ballot.js';
import { hasOwnWal } from './own-wal.js';
import { isSameVoter } from './same-voter.js';

export interface Candidate extends LogEnd {
  readonly name: string;
  readonly seqno: number;
  /**
   * Its promotion in this epoch was interrupted before it wrote the cluster state. It has all that a majority
   * had, and other candidates cannot pass it over.
   */
  readonly cutOff: boolean;
  /** It is the target of a switchover, and the master has handed over all its WAL. */
  readonly handedOver: boolean;
  readonly formerMaster: boolean;
  readonly inSyncSet: boolean;
  /**
   * Its replay is delayed or blocked, so it would hold the votes in vain. Paused replay does not count,
   * because the election resumes it.
   */
  readonly heldUp: boolean;
  /** It is in the last master's zone, where the applications probably are. */
  readonly isInHomeZone: boolean;
  readonly priority: number;
}

export const divergedObjection =
  'was restored from an older state and needs a fresh copy (pg_keeper.diverged in postgresql.auto.conf)';

/** Why the voter may not become master, as a phrase that follows its name. Null if it may. */
export function objectionTo(voter: Voter, observation: Observation, registry: Registry): string | null {
  if (voter.kind !== 'node') return 'is a witness';
  if (!observation.inRecovery) return 'is writable, though it is not the master of the newest epoch';
  if (observation.diverged === true) return divergedObjection;
  if (isInMaintenance(registry, voter.name)) return 'is in maintenance';
  if (priorityOf(registry, voter.name, observation.priority) === 0) return 'has priority 0: never master';
  // A fenced node may lead only if it may have WAL that no other node has.
  if (observation.fenced && registry.master !== voter.name && !isCutOff(observation, registry))
    return 'is fenced until it has rejoined the master';
  // A node that is being removed still votes and serves its WAL, but may not lead.
  if (!registry.nodes.some((node) => node.name === voter.name)) return 'is to be removed';
  return null;
}

function isCutOff(observation: Observation, registry: Registry): boolean {
  return (
    hasUnrecordedPromotion(observation) &&
    observation.registry?.epoch === registry.epoch &&
    !isTooLate(observation)
  );
}

/**
 * True if the node was promoted when it already had a later master's cluster state (from an archive). Its
 * election proved nothing about what that master has written since. If the ballot does not identify the
 * election, any origin older than that cluster state is enough, because nothing records the later ones.
 */
function isTooLate(observation: Observation): boolean {
  const unfinished = unfinishedOf(observation);
  if (unfinished === null || observation.registry === null) return false;
  const { epoch } = observation.registry;
  if (unfinished.epoch > 0) return unfinished.epoch < epoch;
  return parseOrigins(observation.primaryConninfo).some((told) => told.epoch < epoch);
}

/**
 * On a timeline that no election accounts for: `pg_ctl promote` or `pg_promote()` created it, on that node or
 * on its source.
 */
export function isManualPromotion(observation: Observation): boolean {
  const unfinished = unfinishedOf(observation);
  return unfinished !== null && unfinished.epoch <= (observation.registry?.epoch ?? 0);
}

/** True for a manual promotion that forked before the end of the WAL of `other`, and so lacks some of it. */
export function forksBefore(observation: Observation, other: Observation): boolean {
  const fork = forkOf(observation);
  if (fork === null || other.diverged === true) return false;
  return isSameTimelineSpan(fork, logEndOf(other)) && fork.received < other.received;
}

/**
 * The fork point of a manual promotion, which is where its WAL ends for the cluster. Null if there is no
 * manual promotion or its fork point is unknown.
 */
function forkOf(observation: Observation): LogEnd | null {
  const timeline = observation.registry?.promotions.at(-1)?.timeline;
  if (observation.forkedAt === undefined || timeline === undefined || !isManualPromotion(observation))
    return null;
  return { ...logEndOf(observation), timeline, received: observation.forkedAt, unrecorded: false };
}

/**
 * On a timeline that nobody has to wait for: its promotion came too late, or it was made by hand and lacks
 * WAL or cluster state that `ours` has.
 */
export function isLostPromotion(observation: Observation, ours: Observation): boolean {
  if (!hasUnrecordedPromotion(observation) || observation.timeline <= ours.timeline) return false;
  if (isTooLate(observation) || forksBefore(observation, ours)) return true;
  return (
    (observation.received < ours.received || hasNewerQuorums(ours, observation.registry)) &&
    isManualPromotion(observation)
  );
}

/**
 * True if the observed node has a newer cluster state than `row`, under which other standbys may have
 * confirmed commits or other voters may have elected a master.
 */
export function hasNewerQuorums({ registry }: Observation, clusterState: Registry | null): boolean {
  if (registry === null || clusterState === null || compareRegistry(registry, clusterState) <= 0)
    return false;
  return registry.syncWished > 0 || hasOtherVoters(registry, clusterState);
}

function hasOtherVoters({ voters }: Registry, before: Registry): boolean {
  if (voters.length !== before.voters.length) return true;
  return voters.some((voter) => !before.voters.some((known) => isSameVoter(known, voter)));
}

/** The node as a candidate, or null if it may not lead. */
export function candidateOf(voter: Voter, observation: Observation, registry: Registry): Candidate | null {
  if (objectionTo(voter, observation, registry) !== null) return null;
  const isLastMaster = registry.master === voter.name;
  const fork = forkOf(observation);
  return {
    name: voter.name,
    seqno: voter.seqno,
    cutOff: fork === null && isCutOff(observation, registry),
    handedOver: isHandedTo(registry, voter.name),
    formerMaster: isLastMaster && observation.registry?.epoch === registry.epoch,
    inSyncSet: registry.syncWished === 0 || registry.syncMembers.includes(voter.name),
    heldUp: observation.replayHeldUp && !observation.replayPaused,
    isInHomeZone: isInHomeZone(registry, voter.name),
    ...(fork ?? logEndOf(observation)),
    priority: priorityOf(registry, voter.name, observation.priority),
  };
}

/** The end of a node's WAL: the last cluster state replayed, the timeline and the position. */
export interface LogEnd {
  readonly epoch: number;
  readonly promotionId: string | null;
  readonly timeline: number;
  readonly received: Lsn;
  /**
   * No cluster state records this timeline. `promotionId` is then that of the previous one, from which other
   * promotions may have forked with the same number.
   */
  readonly unrecorded: boolean;
}

export function logEndOf(observation: Observation): LogEnd {
  const { registry, timeline, received } = observation;
  return {
    epoch: registry?.epoch ?? 0,
    promotionId: registry?.promotionId ?? null,
    timeline,
    received,
    unrecorded: hasUnrecordedPromotion(observation),
  };
}

/** True if both were written after the same promotion, so that they differ only in length. */
function isSameTimelineSpan(a: LogEnd, b: LogEnd): boolean {
  return !a.unrecorded && a.timeline === b.timeline && a.promotionId === b.promotionId;
}

/**
 * Positive if `a` is ahead. Within one timeline span the longer WAL is ahead. Otherwise the epoch decides
 * first. Timeline numbers do not show which is newer: a re-elected master keeps its number, and two
 * promotions may share one.
 */
export function compareWal(a: LogEnd, b: LogEnd): number {
  if (!isSameTimelineSpan(a, b)) {
    if (a.epoch !== b.epoch) return a.epoch - b.epoch;
    if (a.timeline !== b.timeline) return a.timeline - b.timeline;
  }
  return a.received < b.received ? -1 : a.received > b.received ? 1 : 0;
}

/** True if the server has read and replayed all WAL on its disk, so that it shows its last cluster state. */
export function isSettled(observation: Observation): boolean {
  return !observation.inRecovery || (observation.readToEnd && observation.replayed >= observation.received);
}

/**
 * True if `theirs` can be compared with the settled WAL of `ours`. Outside one timeline span `theirs` must be
 * settled too, because unreplayed WAL may contain a newer cluster state.
 */
export function isComparable(theirs: Observation, ours: Observation): boolean {
  // If its registry cannot be read (a privilege was lost), nothing shows what the node has.
  if (theirs.registry === null || theirs.diverged === true) return false;
  return isSettled(theirs) || (theirs.readToEnd && isSameTimelineSpan(logEndOf(theirs), logEndOf(ours)));
}

/**
 * True if the node's cluster state does not list its timeline. The promotion has not written its epoch yet,
 * or the candidate died first. While sync was desired, nothing was acknowledged on that timeline.
 */
export function hasUnrecordedPromotion(observation: Observation): boolean {
  const last = observation.registry?.promotions.at(-1);
  return last !== undefined && observation.timeline > last.timeline;
}

/**
 * True if the node can only be copied afresh from `target`. Either its timeline number is higher, or that
 * number belongs to another promotion in the history of `target`. PostgreSQL compares only the numbers, and
 * would stream one history into the other.
 */
export function isOtherHistory(observation: Observation, target: Observation): boolean {
  if (observation.diverged === true) return true;
  if (observation.timeline > target.timeline || hasOwnWal(observation, target)) return true;
  if (observation.registry === null || target.registry === null) return false;
  const { promotions, promotionId } = target.registry;
  const told = promotions.find((promotion) => promotion.timeline === observation.timeline);
  const isLast = observation.timeline === target.timeline;
  if (hasUnrecordedPromotion(observation) || (isLast && hasUnrecordedPromotion(target)))
    return !isSameElection(observation, told ?? unfinishedOf(target));
  const expected = told?.id ?? (isLast ? promotionId : undefined);
  // After two unrecorded promotions, `target` has skipped a number later than all its cluster state lists.
  if (expected === undefined)
    return isPassedOver(observation, isSettled(target) ? [...promotions, target] : promotions);
  return observation.registry.promotionId !== expected;
}

/**
 * True if the node's cluster state records its timeline, but `promotions` skips that number. In that history
 * a promotion with this number was never recorded, and the next promotion began on it.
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

/**
 * Like `isOtherHistory`, but judged by the newest known cluster state, whose master may be unreachable. Not
 * for a node on an unrecorded promotion.
 */
export function isLostBranch(observation: Observation, newest: Registry): boolean {
  if (observation.registry === null || observation.registry.epoch >= newest.epoch) return false;
  const told = newest.promotions.find(({ timeline }) => timeline === observation.timeline);
  if (told === undefined)
    return (
      observation.timeline > (newest.promotions.at(-1)?.timeline ?? observation.timeline) ||
      isPassedOver(observation, newest.promotions)
    );
  return told.id !== observation.registry.promotionId;
}

/**
 * An unrecorded promotion is the same as `withoutPromises` if both come from the same election, because epochs are
 * unique.
 */
function isSameElection(
  observation: Observation,
  withoutPromises: { timeline: number; epoch?: number } | null,
): boolean {
  const ours = unfinishedOf(observation);
  if (ours === null || ours.epoch === 0 || withoutPromises === null) return false;
  return withoutPromises.timeline === ours.timeline && withoutPromises.epoch === ours.epoch;
}

/** The timeline and election of the node's unrecorded promotion, or null if it has none. */
export function unfinishedOf(observation: Observation): Origin | null {
  if (!hasUnrecordedPromotion(observation)) return null;
  return {
    timeline: observation.timeline,
    epoch: originOf(observation.primaryConninfo, observation.timeline),
  };
}

/**
 * The promotions that this server was asked for and that were never recorded. Each creates the first free
 * timeline, which may be later than the ballot says. Another master's cluster state cancels none of them:
 * PostgreSQL replays all it has received, including that state, and then leaves recovery.
 */
export function promised({ primaryConninfo, registry, startedAt }: Observation): readonly Origin[] {
  return parseOrigins(primaryConninfo).filter(
    (told) =>
      told.promisedBy === startedAt &&
      registry?.promotions.some(({ epoch }) => epoch === told.epoch) !== true,
  );
}

/**
 * True if this standby was asked to promote. It may then leave recovery at any time, whatever happens to the
 * worker that asked and wherever it points by then.
 */
export function isAskedToPromote(observation: Observation): boolean {
  return observation.inRecovery && promised(observation).length > 0;
}

/** True if the standby was asked to promote, but another master has been elected since. */
export function hasObsoletePromotion(observation: Observation, newest: Registry): boolean {
  return (
    observation.inRecovery &&
    promised(observation).some(
      (told) => told.epoch < newest.epoch && !newest.promotions.some(({ epoch }) => epoch === told.epoch),
    )
  );
}

/** The origins that a new ballot on this server must keep. */
export function originsToKeep(observation: Observation): readonly Origin[] {
  const toCome = observation.inRecovery ? promised(observation) : [];
  const unfinished = unfinishedOf(observation);
  // The timeline number that shows may come from the first file of a promotion that is still pending.
  if (unfinished === null || toCome.some(({ timeline }) => timeline === unfinished.timeline)) return toCome;
  return [unfinished, ...toCome];
}

/**
 * The origins for a server that is about to stream from `source`: those of `source`, and its own pending
 * promotions.
 */
export function originsFrom(source: Observation, observation: Observation): readonly Origin[] {
  return [
    ...withoutPromises(originsToKeep(source)),
    ...(observation.inRecovery ? promised(observation) : []),
  ];
}

/** True if only the node's own worker can bring it back, by a rewind or a copy of `target`. */
export function needsRewindOrCopy(observation: Observation, target: Observation): boolean {
  return (
    observation.inRecovery &&
    (observation.fenced || (isSettled(observation) && isOtherHistory(observation, target)))
  );
}

/** The catch-up fetches this much WAL in a moment. */
const nearBytes = 16n * 1024n * 1024n;

/** The streams of that server that are near the most advanced one. Their positions were all read at one moment. */
export function standbysKeepingUp({ replication }: Observation): readonly string[] {
  const streams = replication.filter(({ state }) => state === 'streaming');
  return streams
    .filter(
      ({ flushLsn }) =>
        flushLsn !== null && streams.every((other) => (other.flushLsn ?? 0n) - flushLsn < nearBytes),
    )
    .map(({ name }) => name);
}

/** True for a candidate in the last master's zone, unless another one has far more WAL. */
export function leadsByZone(candidate: Candidate, all: readonly Candidate[]): boolean {
  const isNear = (other: Candidate): boolean =>
    compareWal(candidate, other) >= 0 ||
    (isSameTimelineSpan(candidate, other) && other.received - candidate.received < nearBytes);
  return candidate.isInHomeZone && all.every(isNear);
}

/**
 * Sorts the best candidate first. The criteria, in order: an interrupted promotion, the target of a
 * switchover, the former master with its data, membership in R, unhindered replay, the last master's zone,
 * received WAL, priority, the preferred successor, seqno.
 */
export function rank(candidates: readonly Candidate[], preferred: string | null): readonly Candidate[] {
  return [...candidates].sort(
    (a, b) =>
      Number(b.cutOff) - Number(a.cutOff) ||
      Number(b.handedOver) - Number(a.handedOver) ||
      Number(b.formerMaster) - Number(a.formerMaster) ||
      Number(b.inSyncSet) - Number(a.inSyncSet) ||
      Number(a.heldUp) - Number(b.heldUp) ||
      Number(leadsByZone(b, candidates)) - Number(leadsByZone(a, candidates)) ||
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

/**
 * `here` is the candidate and the nodes re-pointed to it. `formerMasterHere` says that the master of the
 * newest epoch is among them.
 */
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
