/** Warnings for a cluster of two nodes without a witness, where no majority can decide on the master. */

import { votersOf } from '../links/links.js';
import { due, note, type Turn } from '../links/turn.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, type Voter } from '../model/types.js';
import { neededVotes } from './lease.js';

export function areTwoNodes(voters: readonly Voter[]): boolean {
  return voters.length === 2 && voters.every((voter) => voter.kind === 'node');
}

/** Two nodes with quorum = auto, which gives up the guarantees. */
export function isTwoNodeAuto(k: Keeper): boolean {
  return areTwoNodes(votersOf(k)) && neededVotes(k) === 1;
}

/** Warns once, after T. A cluster that is being built has two nodes for a moment. */
export function warnOfTwoNodes(k: Keeper, turn: Turn): void {
  if (!isTwoNodeAuto(k)) {
    k.twoNodesSince = null;
    return;
  }
  k.twoNodesSince ??= k.now;
  if (k.twoNodesSince === 'logged') return;
  if (!due(k, turn, k.twoNodesSince + failoverTimeMs(k.settings))) return;
  k.twoNodesSince = 'logged';
  note(k, turn, 'two-nodes');
}
