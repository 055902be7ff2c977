/** A cluster of two nodes without a witness, and the warning for quorum = survivor. */

import { due, note, type Turn } from '../links/turn.js';
import type { Keeper } from '../model/state.js';
import { failoverTimeMs, type Registry, type Voter } from '../model/types.js';

export function areTwoNodes(voters: readonly Voter[]): boolean {
  return voters.length === 2 && voters.every((voter) => voter.kind === 'node');
}

/** Two nodes vote, and no third node or witness is about to. */
export function isPair({ voters, nodes }: Registry): boolean {
  return areTwoNodes(voters) && nodes.length <= 2 && nodes.every(({ kind }) => kind === 'node');
}

/** The name of a hand-over. It counts only for a standby that has this very cluster state. */
export function handOverName({ master, epoch, version }: Registry): string {
  return `${master} ${epoch}.${version}`;
}

/** Two nodes with quorum = survivor, which gives up the guarantees. */
export function isSurvivorPair({ settings, registry, forced }: Keeper): boolean {
  return settings.quorum === 'survivor' && registry !== null && forced === null && isPair(registry);
}

/** Warns once, after T. A cluster that is being built has two nodes for a moment. */
export function warnOfTwoNodes(k: Keeper, turn: Turn): void {
  if (!isSurvivorPair(k)) {
    k.twoNodesSince = null;
    return;
  }
  k.twoNodesSince ??= k.now;
  if (k.twoNodesSince === 'logged') return;
  if (!due(k, turn, k.twoNodesSince + failoverTimeMs(k.settings))) return;
  k.twoNodesSince = 'logged';
  note(k, turn, 'two-nodes');
}
