/** The replicas of a cluster: servers that stream like a node, but never vote and are never promoted. */
import type { Registry, Replica } from './types.js';

const none: readonly Replica[] = [];

/** The list is part of one node's entry, because workers of 0.2.0 would give an entry of its own a vote. */
export function replicasOf(registry: Registry | null): readonly Replica[] {
  return registry?.nodes.find(({ replicas }) => replicas !== undefined)?.replicas ?? none;
}

export function replicaNamed(registry: Registry | null, name: string): Replica | undefined {
  return replicasOf(registry).find((replica) => replica.name === name);
}
