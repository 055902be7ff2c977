/** The replicas of a cluster: servers that stream like a node, but never vote and are never promoted. */
import type { Keeper } from './state.js';
import type { Registry, Replica, Voter } from './types.js';

const none: readonly Replica[] = [];

/** The list is part of one node's entry, which is the stored format of cluster_state.nodes. */
export function replicasOf(registry: Registry | null): readonly Replica[] {
  return registry?.nodes.find(({ replicas }) => replicas !== undefined)?.replicas ?? none;
}

export function replicaNamed(registry: Registry | null, name: string): Replica | undefined {
  return replicasOf(registry).find((replica) => replica.name === name);
}

/** A replica in the shape of a node, for the code that opens sessions and builds a primary_conninfo. */
export function replicaAsServer(registry: Registry | null, name: string): Voter | undefined {
  const replica = replicaNamed(registry, name);
  const database = registry?.nodes.find(({ kind }) => kind === 'node')?.database;
  if (replica === undefined || database === undefined) return undefined;
  return { name, kind: 'node', conninfo: replica.conninfo, database, seqno: replica.seqno };
}

/** A node that is becoming a replica stays a node until it has lost its vote. */
export function isReplica({ registry, settings: { name } }: Keeper): boolean {
  if (registry === null || replicaNamed(registry, name) === undefined) return false;
  return ![...registry.voters, ...registry.nodes].some((voter) => voter.name === name);
}
