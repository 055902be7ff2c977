/**
 * I36. A node's data are stale from the start of a rewind or copy until the node has caught up. The master has gone on
 * meanwhile, so the cluster state in those data may promise commits that they lack.
 */

import { compareRegistry, isDegraded, type Observation, type Registry } from '../model/types.js';

/** What an election has gathered around its candidate. */
export interface Evidence {
  /** The voters that take part, including the candidate. */
  readonly voters: number;
  /** The last master, or a node whose data are not stale, takes part. */
  readonly hasCurrentNode: boolean;
}

/**
 * A real majority has the newest cluster state, so I11 finds every missing commit. One of two nodes is no majority.
 * With sync off I11 proves nothing, and the candidate needs a node from which it can catch up.
 */
export function mayPromoteStale(registry: Registry, { voters, hasCurrentNode }: Evidence): boolean {
  return 2 * voters > registry.voters.length && (registry.syncWished > 0 || hasCurrentNode);
}

/**
 * A WAL sender is in the state `streaming` once it has sent all WAL. A degraded master acknowledges commits alone, so
 * the standby must also have the cluster state that says so.
 */
export function hasCaughtUp(name: string, ours: Observation, master: Observation): boolean {
  const senders = master.replication.filter((row) => row.name === name);
  if (senders.length === 0 || senders.some(({ state }) => state !== 'streaming')) return false;
  if (ours.timeline !== master.timeline || ours.registry === null || master.registry === null) return false;
  return !isDegraded(master.registry) || compareRegistry(ours.registry, master.registry) >= 0;
}
