/**
 * The `freeze` phase. With a majority of the votes, the candidate re-points those nodes to itself and
 * verifies that by their WAL receivers. It then checks whether an acknowledged commit could be missing.
 *
 * Every change goes through the session that holds the vote, so no late statement of an earlier decision can
 * undo it.
 */

import { followsNobody } from '../detection/following.js';
import { formatLsn } from '../formats/lsn.js';
import { hasOwnWal } from '../history/own-wal.js';
import {
  compareWal,
  forksBefore,
  hasUnrecordedPromotion,
  isComparable,
  isOtherHistory,
  isSettled,
  type LogEnd,
  logEndOf,
  restriction,
} from '../history/ranking.js';
import { heldVoters, isForced, meetsSync, neededVotes } from '../lease/lease.js';
import { reliesOnFencing } from '../lease/tie-break.js';
import {
  ballotWitnesses,
  clusterStateInForce,
  hasStoredState,
  isPromiseSeen,
  witnessAhead,
} from '../lease/witness.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { stretched } from '../links/patience.js';
import { due, note, randomBetween, send, type Turn } from '../links/turn.js';
import type { Election } from '../model/election-state.js';
import { forbidsPromotion } from '../model/plan.js';
import type { Arrived, Keeper, Link } from '../model/state.js';
import { holdNames, type Observation, pollTimeoutMs, type Registry, type Voter } from '../model/types.js';
import { mayHaveMissedBranch } from '../replication/archive-readers.js';
import { isKnownToFollow, isOnEarlierTimeline } from '../replication/earlier-timeline.js';
import { isServed, waitsOnDeadStreams } from '../replication/established.js';
import { withdrawIfIneligible } from './candidacy.js';
import { yieldOrCatchUp } from './catch-up.js';
import {
  abandon,
  enterPhase,
  failClaim,
  formerMasterIsHere,
  holdCommitsDuringClaim,
  isFresh,
  restartRepoint,
} from './election-round.js';
import { lagsTooFar } from './failover-lag.js';
import { bypassHeldSlots } from './held-slots.js';
import { enterMaster } from './new-master.js';
import { hidesNewerClusterState, leadsNowhere, wouldShowLaterEpoch } from './overtaken.js';
import { firstPromotionPhase } from './promotion.js';
import { repointNode } from './repoint-node.js';
import { awaitLateRivals, awaitRivals, meetsLateBallot } from './rivals.js';
import { timeoutStart, trackNeededReceivers } from './slow-receivers.js';
import { withdrawIfStale } from './stale-candidate.js';
import { followsUnfinished, mayPoint, resumeAfterMs, whyNoMajority, wouldAcknowledge } from './stopping.js';
import { awaitLease } from './voting.js';

/** After this long, nodes that are not re-pointed yet are left out if the others are enough. */
const repointTimeoutMs = 1500;
const catchUpTimeoutMs = 10_000;
/** More epochs than the lost part of a cluster can use up before it meets the rest again. */
export const epochsOfLostNodes = 1_000_000;

export function stepRepoint(k: Keeper, turn: Turn, e: Election): void {
  const self = voterNamed(k, k.settings.name);
  const own = ownLink(k);
  if (self === undefined) return abandon(k, turn, e, k.settings.keepaliveTimeMs);
  const held = heldVoters(k);
  if (held.length < neededVotes(k)) {
    note(k, turn, 'election-aborted', { why: `lost the majority of the votes (${held.length} still held)` });
    return abandon(k, turn, e, randomBetween(k, 50, 250));
  }
  if (!pollHeld(k, turn, e, held)) return;
  if (k.registry?.epoch !== e.baseEpoch) return newerEpoch(k, turn, e);
  if (e.epoch > 0 && meetsLateBallot(k, e)) return restartRepoint(k, turn, e);
  if (e.epoch === 0 && awaitRivals(k, turn, e)) return;
  if (e.epoch === 0 && chooseEpoch(k, e)) return keepMaster(k, turn, e, held.length);
  if (e.cause === 'claim' && meetsSync(k)) holdCommitsDuringClaim(k, turn, e);
  if (followsUnfinished(k, turn, e, self)) return;
  const others = held.filter((voter) => voter.kind === 'node' && voter.name !== k.settings.name);
  const pointing = mayPoint(k, turn, e, others);
  bypassHeldSlots(k, turn, e);
  for (const voter of others) repointNode(k, turn, e, voter, self, pointing);
  for (const witness of ballotWitnesses(k, turn, e.epoch)) e.balloted.add(witness);
  // While the other nodes switch over, read the desired configuration, which the promotion needs.
  if (e.cause === 'failover' && !e.desiredSyncRead) send(k, turn, own, { kind: 'read-desired-sync' });
  // Until local replay has finished, a newer cluster state may still be in the WAL.
  if (own.observation === null || !isSettled(own.observation)) return waitForReplay(k, turn, e);
  const ahead = nodeAhead(k, e);
  if (ahead !== null) return yieldOrCatchUp(k, turn, e, ahead);
  const missing = others.filter((voter) => !e.frozen.has(voter.name));
  const awaited = missing.map(({ name }) => name).filter((name) => !hasOnlyBallot(k, e, name));
  trackNeededReceivers(k, e, awaited);
  if (awaitsStreams(k, turn, e, awaited, repointTimeoutMs)) return;
  settle(k, turn, e, others.length - missing.length);
}

/** True if this election has pointed the node at nobody, because it has another history (repoint-node.ts). */
function hasOnlyBallot(k: Keeper, e: Election, name: string): boolean {
  const observation = linkOf(k, name)?.observation;
  return e.cause === 'failover' && e.balloted.has(name) && !!observation && followsNobody(observation);
}

/** True while the election waits for these nodes to stream from here. */
function awaitsStreams(
  k: Keeper,
  turn: Turn,
  e: Election,
  names: readonly string[],
  timeoutMs: number,
): boolean {
  const isShort = names.every((name) => mayNeedRewind(k, e, name));
  return (
    names.length > 0 &&
    !due(k, turn, timeoutStart(e) + stretched(k, isShort ? repointTimeoutMs / 3 : timeoutMs))
  );
}

/**
 * True for a fenced node that has the ballot, missed a promotion, and is not needed to prove that no commit is
 * missing. It usually has WAL beyond the fork, and follows only after a rewind.
 */
function mayNeedRewind(k: Keeper, e: Election, name: string): boolean {
  const observation = linkOf(k, name)?.observation;
  const local = ownLink(k).observation;
  if (e.cause === 'claim' || !e.balloted.has(name) || !observation?.fenced || !local?.registry) return false;
  const isNeeded = local.registry.master === name || local.registry.syncMembers.includes(name);
  return (
    !isNeeded && isSettled(observation) && observation.registry?.promotionId !== local.registry.promotionId
  );
}

/**
 * Polls each voter again now that its vote is held, because another worker may have changed it before.
 * Returns true when all have answered.
 */
function pollHeld(k: Keeper, turn: Turn, e: Election, held: readonly Voter[]): boolean {
  let all = true;
  for (const voter of held) {
    const link = linkOf(k, voter.name);
    if (link === undefined || isFresh(k, e, link)) continue;
    observe(k, turn, link, 0);
    all = false;
  }
  return all;
}

function keepMaster(k: Keeper, turn: Turn, e: Election, held: number): void {
  const epoch = k.registry?.epoch ?? 0;
  note(k, turn, 'lease-kept', { held, voters: votersOf(k).length, epoch });
  enterMaster(k, turn, e);
}

/**
 * The last checks before the promotion: the cluster state was read after local replay finished, the old
 * master is silent, and no required node is missing.
 */
function settle(k: Keeper, turn: Turn, e: Election, frozen: number): void {
  const own = ownLink(k);
  observe(k, turn, own, 3);
  const { observation } = own;
  if (observation === null || observation.registry === null || !seenSince(own, e.phaseAt)) return;
  const registry = clusterStateInForce(k, observation.registry);
  if (withdrawIfIneligible(k, turn, e)) return;
  // Check both cluster states: after a manual promotion, this node is ahead of one that has the pause.
  const rows = [registry, k.registry ?? registry];
  if (e.cause === 'failover' && rows.some((row) => forbidsPromotion(row, k.settings.name, observation))) {
    note(k, turn, 'election-aborted', { why: 'the cluster is paused' });
    return abandon(k, turn, e, k.settings.keepaliveTimeMs);
  }
  if (wouldAcknowledge(k, e) || !standsBehind(k, turn, e, observation)) return waitForMajority(k, turn, e);
  if (
    e.cause === 'claim' &&
    [...e.frozen].some((name) => own.observedAt < (linkOf(k, name)?.observationDoneAt ?? 0))
  )
    return;
  if (e.cause === 'failover' && !registry.nodes.some(({ name }) => name === k.settings.name)) {
    note(k, turn, 'election-aborted', { why: 'this node was removed from the registry' });
    return abandon(k, turn, e, k.settings.keepaliveTimeMs);
  }
  if (oldMasterAnswers(k, turn, e) || awaitLease(k, turn, e)) return;
  if (awaitLateRivals(k, turn, e, registry)) return;
  const heldNames = new Set(heldVoters(k).map((voter) => voter.name));
  // A node with more WAL of the previous timeline shows as streaming each time it is refused (walreceiver.c).
  // So judge by what this server has sent to it.
  const unserved = [...e.frozen].filter((name) =>
    isOnEarlierTimeline(k, name)
      ? !isKnownToFollow(k, name)
      : hasUnrecordedPromotion(observation) &&
        !isServed(observation, name) &&
        !hasSameEnd(k, name, observation),
  );
  if (awaitsStreams(k, turn, e, unserved, 2 * repointTimeoutMs)) return;
  // A node whose WAL cannot be compared with this one's may have anything, so it does not count.
  const isKnown = (name: string) => {
    const theirs = linkOf(k, name)?.observation;
    return name === k.settings.name || (!!theirs && isComparable(theirs, observation));
  };
  const counts = (name: string) => heldNames.has(name) && !unserved.includes(name) && isKnown(name);
  const here = new Set([...e.frozen, ...forkedOff(k, e, observation), k.settings.name].filter(counts));
  const formerHere = formerMasterIsHere(k, e, registry, here);
  if (!formerHere && !e.lossAccepted && wasLeftBehind(k, turn, e, registry, observation)) return;
  if (!formerHere && lagsTooFar(k, turn, e, registry, observation)) return;
  const verdict = restriction(registry, here, formerHere);
  if (!verdict.satisfied && !e.lossAccepted) {
    const awaited = verdict.awaited.join(', ');
    const members = `{${registry.syncMembers.join(', ')}}`;
    note(k, turn, 'election-blocked', { have: verdict.have, need: verdict.need, members, awaited });
    if (e.cause === 'claim') return failClaim(k, turn, `acknowledged commits may be on ${awaited}`);
    return abandon(k, turn, e, randomBetween(k, 500, 1500), awaited);
  }
  if (withdrawIfStale(k, turn, e, registry, here)) return;
  for (const name of unserved) e.frozen.delete(name);
  note(k, turn, 'nodes-frozen', {
    frozen,
    nodes: [...e.frozen].filter((name) => name !== k.settings.name).join(', ') || 'none',
    tookMs: Math.round(k.now - e.phaseAt),
    lsn: formatLsn(observation.received),
  });
  e.judgedBy = registry;
  e.fencedBy = e.cause === 'failover' && reliesOnFencing(k) ? (k.fencingWindow?.until ?? k.now) : null;
  enterPhase(k, e, firstPromotionPhase(k, e));
}

/**
 * True if the node's WAL ends where this one's does. If both have only the beginning of their timeline's first
 * segment, this server can serve that timeline to nobody before its promotion (P53).
 */
function hasSameEnd(k: Keeper, name: string, ours: Observation): boolean {
  const theirs = linkOf(k, name)?.observation;
  return (
    theirs?.timeline === ours.timeline &&
    theirs.received === ours.received &&
    isSettled(theirs) &&
    !isOtherHistory(theirs, ours)
  );
}

/**
 * Nodes that were promoted by hand at a point before the end of this node's WAL. They cannot follow this
 * node, but count as re-pointed. This node has every commit that they confirmed, and on a later timeline they
 * confirm no more.
 */
function forkedOff(k: Keeper, e: Election, ours: Observation): readonly string[] {
  return [...e.balloted].filter((name) => {
    const theirs = linkOf(k, name)?.observation;
    return theirs?.inRecovery === true && forksBefore(theirs, ours);
  });
}

/** Ends the election, because another master has been elected since it began. */
function newerEpoch(k: Keeper, turn: Turn, e: Election): void {
  const master = k.registry?.master ?? 'nobody';
  if (e.cause === 'claim') return failClaim(k, turn, `${master} is master of epoch ${k.registry?.epoch}`);
  note(k, turn, 'newer-master', { master, epoch: k.registry?.epoch ?? 0 });
  abandon(k, turn, e, randomBetween(k, 50, 150));
}

/**
 * With sync off, nothing shows how much more WAL the master had than this node. But a witness with a newer
 * cluster state shows that the master went on without this node for T or longer. With no other node to
 * compare with, only an operator may accept that loss.
 */
function wasLeftBehind(
  k: Keeper,
  turn: Turn,
  e: Election,
  registry: Registry,
  observation: Observation,
): boolean {
  if (registry.syncWished > 0 || observation.registry === null) return false;
  const ahead = witnessAhead(k, observation.registry);
  if (ahead === null) return false;
  const awaited = registry.master ?? 'the master';
  const rowOf = (clusterState: Registry) => `${clusterState.epoch}.${clusterState.version}`;
  const details = {
    witness: ahead.voter,
    theirs: rowOf(ahead.row),
    ours: rowOf(observation.registry),
    awaited,
  };
  note(k, turn, 'election-left-behind', details);
  abandon(k, turn, e, randomBetween(k, 500, 1500), awaited);
  return true;
}

/**
 * True if a majority has this election's ballot and has WAL that can be compared with this node's. Every
 * later majority overlaps it, so no established cluster state is missed and no epoch is used twice.
 */
function standsBehind(k: Keeper, turn: Turn, e: Election, ours: Observation): boolean {
  const behind = heldVoters(k).filter((voter) => {
    if (voter.name === k.settings.name) return true;
    if (voter.kind === 'witness')
      return e.balloted.has(voter.name) && (e.lossAccepted || hasStoredState(k, voter));
    const link = linkOf(k, voter.name);
    if (!link?.observation || hidesNewerClusterState(k, link.observation)) return false;
    if (e.balloted.has(voter.name) && isComparable(link.observation, ours)) return true;
    if (e.balloted.has(voter.name) && e.lossAccepted && link.observation.diverged === true) return true;
    observe(k, turn, link, 10);
    return false;
  });
  return behind.length >= neededVotes(k);
}

function waitForMajority(k: Keeper, turn: Turn, e: Election): void {
  if (!due(k, turn, timeoutStart(e) + stretched(k, catchUpTimeoutMs))) return;
  const why = whyNoMajority(k, e);
  note(k, turn, 'election-aborted', { why });
  if (e.cause === 'claim' && e.giveUpAt !== null) return failClaim(k, turn, why);
  abandon(k, turn, e, randomBetween(k, 500, 1500));
}

/** Unblocks local replay once (a pause, recovery conflicts), and frees the votes if it does not finish. */
function waitForReplay(k: Keeper, turn: Turn, e: Election): void {
  observe(k, turn, ownLink(k), 5);
  if (due(k, turn, e.phaseAt + stretched(k, catchUpTimeoutMs))) {
    note(k, turn, 'election-aborted', {
      why: 'WAL replay does not finish on this node (pgkeeper explain names the cause)',
    });
    return abandon(k, turn, e, randomBetween(k, 500, 1500));
  }
  if (
    k.now - e.phaseAt > resumeAfterMs &&
    !e.sent.has('own resumed') &&
    send(k, turn, ownLink(k), { kind: 'resume-replay' })
  ) {
    e.sent.add('own resumed');
  }
}

/** Polls the old master once more. If it answers as the master of the newest epoch, it stays master. */
function oldMasterAnswers(k: Keeper, turn: Turn, e: Election): boolean {
  if (e.oldMaster === null || e.oldMaster === k.settings.name) return false;
  const link = linkOf(k, e.oldMaster);
  if (link === undefined || link.session !== 'open') return false;
  if (!seenSince(link, e.phaseAt)) {
    observe(k, turn, link, 5);
    return !due(k, turn, e.phaseAt + stretched(k, pollTimeoutMs(k.settings)));
  }
  if (link.observation?.inRecovery !== false || link.observation.registry?.epoch !== k.registry?.epoch)
    return false;
  note(k, turn, 'election-aborted', { why: `${e.oldMaster} answers as master` });
  abandon(k, turn, e, randomBetween(k, 200, 500));
  return true;
}

/** After a `follow` is answered, only a later poll can show that the node is re-pointed. */
export function ingestRepoint(e: Election, arrived: Arrived): void {
  if (arrived.command.kind === 'follow') e.frozen.delete(arrived.voter);
}

/**
 * Chooses an epoch above every ballot and cluster state on the voters, as polled while holding their votes.
 * Returns true if a claim can keep its epoch, because it has all votes and sees nothing newer.
 */
export function chooseEpoch(k: Keeper, e: Election): boolean {
  const { registry } = k;
  const held = heldVoters(k);
  const seen = held.map((voter) => {
    const observation = linkOf(k, voter.name)?.observation;
    return observation ? Math.max(observation.ballot, observation.registry?.epoch ?? 0) : 0;
  });
  e.outbid = new Set(held.map(({ name }) => name));
  const known = registry?.epoch ?? 0;
  // The voters that were given up may be a majority of the old cluster and elect masters of their own. A far
  // higher epoch deposes those masters as soon as they see it.
  e.epoch = Math.max(known, ...seen) + (isForced(k) ? epochsOfLostNodes : 1);
  const ours = ownLink(k).observation;
  e.keepEpoch =
    e.cause === 'claim' &&
    registry?.master === k.settings.name &&
    ours?.registry?.epoch === known &&
    // After a manual promotion a new epoch is needed, because only that gives the timeline its id.
    !hasUnrecordedPromotion(ours) &&
    e.epoch === known + 1 &&
    held.length === votersOf(k).length &&
    held.every((voter) => wouldShowLaterEpoch(k, voter)) &&
    isPromiseSeen(k) &&
    // Only a new epoch re-points the standbys, which ends their dead connections.
    !waitsOnDeadStreams(k) &&
    !registry.syncMembers.some((name) => mayHaveMissedBranch(k, name)) &&
    // With sync off, only the `names` phase lifts a commit hold, and a claim that keeps its epoch skips it.
    ((registry?.syncWished ?? 0) > 0 || ours.names !== holdNames);
  return e.keepEpoch;
}

/**
 * The node with the most WAL, if it has more than this one, as polled while holding its vote. It must be the
 * best node. From a lesser one the candidate may get WAL beyond the point where the best node's timeline
 * forked, and could then no longer follow the best node.
 */
export function nodeAhead(k: Keeper, e: Election): Link | null {
  const ours = ownLink(k).observation;
  if (ours === null) return null;
  let best: { readonly link: Link; readonly end: LogEnd } | null = null;
  for (const voter of heldVoters(k)) {
    const link = linkOf(k, voter.name);
    if (voter.kind !== 'node' || voter.name === k.settings.name) continue;
    if (!link?.observation || !isFresh(k, e, link) || !isComparable(link.observation, ours)) continue;
    // A writable server keeps writing, so compare only its position from after the other node's answer.
    if (e.cause === 'claim' && ownLink(k).observedAt < link.observationDoneAt) continue;
    if (leadsNowhere(k, link.observation)) continue;
    if (hasOwnWal(ours, link.observation) || (forksBefore(ours, link.observation) && !e.lossAccepted))
      return link;
    // Never stream from a former master that is still writable: that would release its waiting commits.
    if (e.cause === 'failover' && !link.observation.inRecovery && !hasUnrecordedPromotion(link.observation))
      continue;
    const end = logEndOf(link.observation);
    if (compareWal(end, best?.end ?? logEndOf(ours)) > 0) best = { link, end };
  }
  return best?.link ?? null;
}
