/** The checkers of servers with the commit gate. */
import { parseBallotEpoch } from '../../../src/core/history/ballot.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Server } from '../model/server.js';

/** The time in which a worker's order must have opened the gate, including a few lost attempts. */
const openWithinMs = 2000;

/**
 * S1 for a commit with synchronous_commit = local, which an armed server has just acknowledged. Such a commit
 * may be lost, but no other server may be master at that moment. Describes the breach, or returns null.
 */
export function localCommitProblem(cluster: Cluster, server: Server): string | null {
  if (mayLeasesOverlap(cluster)) return null;
  const { hosts, row } = cluster;
  const epoch = Math.max(server.row?.epoch ?? 0, parseBallotEpoch(server.configuration.primaryConninfo));
  const what = `${server.name} acknowledged a commit with synchronous_commit = local`;
  if (row !== null && row.master !== server.name && row.epoch > epoch)
    return `${what} after ${row.master} had established epoch ${row.epoch}`;
  const rival = hosts.find(
    ({ server: other }) =>
      other !== server && other.writable && other.gate?.state === 'open' && other.gate.hasLease,
  );
  return rival === undefined ? null : `${what} while the gate of ${rival.name} was open too`;
}

/** A documented limit: with sync on, a successor does not wait for the old master's lease to end. */
function mayLeasesOverlap({ writable, watcher, world, topology }: Cluster): boolean {
  const isSyncOn = writable.some(({ server }) => (server.row?.syncWished ?? 0) > 0);
  return isSyncOn && world.now - watcher.lastElectedAt < topology.settings.leaseTtlMs;
}

/** L3: the gate does not stay closed on a node that answers /primary with 200. */
export class ClosedGates {
  readonly #since = new Map<Host, number>();

  /** Called after each event of the host's worker. Describes the breach, or returns null. */
  problemOf(host: Host): string | null {
    const { server, world } = host;
    if (server.gate === null) return null;
    const canOpen = server.writable && !server.frozen && !server.gate.losesOrders;
    if (!canOpen || server.gate.state !== 'closed' || host.worker?.view().isPrimary !== true) {
      this.#since.delete(host);
      return null;
    }
    const since = Math.max(this.#since.get(host) ?? world.now, host.runningSince, server.thawedAt);
    this.#since.set(host, since);
    return world.now - since > openWithinMs
      ? `the gate of ${host.name} stays closed, although it is ${host.state}`
      : null;
  }
}
