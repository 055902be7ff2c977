/**
 * R1: A replica is never promoted.
 * R2: The worker of a delayed replica never rewinds or copies it.
 * R3: A replica's worker has at most four sessions: its own server, the master, its upstream and one more.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import { replicaNamed, replicasOf } from '../../../src/core/model/replicas.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';

const maxSessions = 4;

export function checkReplicaDecision({ watcher }: Cluster, host: Host, code: ReasonCode): void {
  if (code === 'promoting' && host.wasNeverNode) watcher.violate('R1', `replica ${host.name} is promoted`);
  if (code === 'rejoin-started' && host.server.recovery.isDelayed && !host.server.broken)
    watcher.violate('R2', `the worker rewinds or copies delayed replica ${host.name}`);
  if (!host.state.startsWith('replica:') || !code.startsWith('replica-')) return;
  if (host.sessionCount > maxSessions)
    watcher.violate('R3', `the worker of replica ${host.name} has ${host.sessionCount} sessions`);
}

/** Describes a replica that does not stream from where it should. Null if there is none. */
export function replicaProblem({ hosts }: Cluster, master: Host): string | null {
  const { row } = master.server;
  for (const { name, upstream } of replicasOf(row)) {
    const host = hosts.find((one) => one.name === name);
    // It waits for an operator, which is correct.
    if (host === undefined || host.state === 'replica:diverged') continue;
    const source = host.server.recovery.receiver?.sender?.server.name;
    // A replica stays with the master for minutes after its upstream has failed it.
    if (source === undefined || (source !== master.name && source !== upstream))
      return `replica ${name} streams from ${source ?? 'nobody'}`;
    if (host.server.row?.version !== row?.version) return `replica ${name} lacks the newest cluster state`;
    if (host.state !== 'replica:streaming') return `replica ${name} is ${host.state}`;
  }
  const waitedFor = row?.syncMembers.find(
    (name) => row.syncNeeded > 0 && replicaNamed(row, name) !== undefined,
  );
  return waitedFor === undefined ? null : `commits wait for replica ${waitedFor}`;
}
