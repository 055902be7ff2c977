/**
 * Witnesses: voters without data. A witness provides an advisory lock and stores one row, with the newest
 * cluster state and the highest ballot that holders of its vote have written. That row plays the part of a
 * node's WAL. A cluster state in it counts as flushed, and a candidate reads it after taking the vote.
 */

import { linkOf, observe, voterNamed, votersOf } from '../links/links.js';
import { wasHeldAt } from '../links/renewal.js';
import { isIdle, send, type Turn } from '../links/turn.js';
import type { Keeper, Link } from '../model/state.js';
import { compareRegistry, type Registry, type Voter } from '../model/types.js';
import { heldLinks, isEmptyWitness, isNewlyHeld, isVoteGood, neededVotes } from './lease.js';

/** Witnesses whose vote is held, including registered ones that are not voters yet. */
function heldWitnesses(k: Keeper): readonly Link[] {
  const held: Link[] = [];
  for (const link of k.links.values())
    if (link.observation !== null && isVoteGood(k, link) && voterNamed(k, link.voter)?.kind === 'witness')
      held.push(link);
  return held;
}

/** Whether that witness stores this cluster state, or a later one of the same epoch. */
export function storesClusterState(k: Keeper, voter: Voter, clusterState: Registry): boolean {
  const kept = linkOf(k, voter.name)?.observation?.registry ?? null;
  return (
    voter.kind === 'witness' && kept?.epoch === clusterState.epoch && compareRegistry(kept, clusterState) >= 0
  );
}

/**
 * Whether the witness still has its row. It had one when it became a voter. Operators delete the row when
 * they replace the witness, and a node that was away has no other way to learn of the replacement.
 */
export function hasStoredState(k: Keeper, { name }: Voter): boolean {
  return (linkOf(k, name)?.observation?.registry ?? null) !== null;
}

/** The voting witnesses that store this cluster state. */
export function witnessesStoring(k: Keeper, clusterState: Registry): readonly Voter[] {
  return votersOf(k).filter((voter) => storesClusterState(k, voter, clusterState));
}

/**
 * Writes the cluster state to every held witness that has an older one. Pass only a cluster state whose
 * promise about R and k already holds. A node that has it also has all earlier WAL, but a witness has nothing
 * else, and a later candidate will believe it. A witness with a higher ballot is skipped, because that
 * election was decided without this cluster state.
 */
export function writeToWitnesses(k: Keeper, turn: Turn, clusterState: Registry): void {
  for (const link of heldWitnesses(k)) {
    const kept = link.observation?.registry ?? null;
    if (!isIdle(link) || (kept !== null && compareRegistry(kept, clusterState) >= 0)) continue;
    if (isEmptyWitness(k, link) && !hasMajorityWithout(k, link)) continue;
    if (isNewlyHeld(link)) observe(k, turn, link, 0);
    else if ((link.observation?.ballot ?? 0) <= clusterState.epoch)
      send(k, turn, link, { kind: 'write-witness', registry: clusterState, ballot: 0 });
  }
}

/** True if a majority of other votes has answered since this witness was polled. No other master exists then. */
function hasMajorityWithout(k: Keeper, witness: Link): boolean {
  const others = heldLinks(k).filter((link) => !isEmptyWitness(k, link) && !isNewlyHeld(link));
  return others.filter((link) => wasHeldAt(link, witness.observedAt)).length >= neededVotes(k);
}

/** Writes this election's ballot to every held witness. Returns the names of those that already show it. */
export function ballotWitnesses(k: Keeper, turn: Turn, epoch: number): readonly string[] {
  const shown: string[] = [];
  for (const link of heldWitnesses(k)) {
    if (link.observation?.ballot === epoch) shown.push(link.voter);
    else if (isIdle(link)) send(k, turn, link, { kind: 'write-witness', registry: null, ballot: epoch });
  }
  return shown;
}

/** The held witness with the newest cluster state, if that is newer than the one in this node's WAL. */
export function witnessAhead(
  k: Keeper,
  ours: Registry,
): { readonly voter: string; readonly row: Registry } | null {
  let ahead: { readonly voter: string; readonly row: Registry } | null = null;
  for (const link of heldWitnesses(k)) {
    const clusterState = link.observation?.registry ?? null;
    if (clusterState !== null && compareRegistry(clusterState, ahead?.row ?? ours) > 0)
      ahead = { voter: link.voter, row: clusterState };
  }
  return ahead;
}

/**
 * The cluster state that an election goes by: the newest in this node's WAL or on a held witness. That covers
 * everything that is on a majority. This worker may have read a newer one on a server that has since been
 * lost, but no remaining node has what that one promises.
 */
export function clusterStateInForce(k: Keeper, ours: Registry): Registry {
  return witnessAhead(k, ours)?.row ?? ours;
}

/**
 * Whether the promise of this epoch's cluster state is known to hold: k members of R or a witness show the
 * epoch. Until then it is written to no witness, and a worker that finds it on the local server must
 * establish it as if newly written. This also applies without a witness, because one may be added.
 */
export function isPromiseSeen(k: Keeper): boolean {
  const { registry } = k;
  if (registry === null) return true;
  const showsEpoch = (name: string) => linkOf(k, name)?.observation?.registry?.epoch === registry.epoch;
  if (registry.syncMembers.filter(showsEpoch).length >= registry.syncNeeded) return true;
  return votersOf(k).some(({ kind, name }) => kind === 'witness' && showsEpoch(name));
}
