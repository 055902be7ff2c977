/** L5: a master is ended for worker_grace only if a successor could be elected. It goes by the model's true state. */
import { pauseOf } from '../../../src/core/model/plan.js';
import type { Cluster } from '../model/cluster.js';
import type { Server } from '../model/server.js';
import { mayLead } from './possible-master.js';

export class Successors {
  /** The time in which nobody could have replaced that server. */
  readonly #gaps = new Map<Server, { readonly since: number; readonly until: number }>();

  check(cluster: Cluster, master: Server, hasEnded: boolean): void {
    const { now } = cluster.world;
    const { keepaliveTimeMs, keepaliveCount } = cluster.topology.settings;
    const failoverMs = keepaliveTimeMs * keepaliveCount;
    const gap = this.#gaps.get(master);
    const goesOn = gap !== undefined && now - gap.until < failoverMs / 2 && !hasSuccessor(cluster, master);
    const since = goesOn ? gap.since : now;
    this.#gaps.set(master, { since, until: now });
    // A poll rests on facts that are T/2 old, and the network may delay it for T.
    if (hasEnded && now - since > 1.5 * failoverMs)
      cluster.watcher.violate('L5', `${master.name} is ended for worker_grace, and nobody can be elected`);
  }
}

function hasSuccessor(cluster: Cluster, master: Server): boolean {
  const { row } = master;
  if (row === null || cluster.row?.master !== master.name) return true;
  if (pauseOf(row) !== null) return false;
  return cluster.hosts.some((host) => {
    const present = row.voters.flatMap(({ name }) => {
      const server = cluster.serverNamed(name);
      const answers =
        server?.life === 'up' && !server.frozen && cluster.network.connected(host, server.machine);
      return answers && server !== master ? name : [];
    });
    const members = row.syncMembers.filter((name) => present.includes(name));
    return (
      host.worker !== null &&
      present.includes(host.name) &&
      mayLead(host, row) &&
      2 * present.length > row.voters.length &&
      members.length > row.syncMembers.length - row.syncNeeded
    );
  });
}
