/** The state of each replica, for `status` and the dashboard. Pure. */

import { streamsFrom } from '../../core/detection/suspicion.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { failureText } from '../connection/failure-text.js';
import {
  answered,
  answerOf,
  type ClusterPoll,
  type NodePoll,
  type ReplicaPoll,
  workerStateOf,
} from '../polls/cluster-poll.js';
import { shownAddress } from '../polls/shown-address.js';
import type { ReplicaStatus } from './cluster-status.js';

export function replicaStatuses(cluster: ClusterPoll): readonly ReplicaStatus[] {
  return (cluster.replicas ?? []).map((replica) => replicaStatus(cluster, replica));
}

export function replicaStatus(cluster: ClusterPoll, replica: ReplicaPoll): ReplicaStatus {
  const { name, conninfo } = replica.voter;
  const poll = answered(replica);
  const own = poll?.observation;
  const master = answerOf(cluster, cluster.registry.master)?.observation;
  const reported = workerStateOf(cluster, name);
  // These states imply a running server.
  const state = poll === null && reported?.role === 'replica' ? null : reported;
  const hasLag = own?.inRecovery === true && master?.inRecovery === false;
  return {
    name,
    address: shownAddress(conninfo),
    role: own?.inRecovery === false ? 'promoted' : 'replica',
    state: state?.text ?? 'unreachable',
    reachable: poll !== null,
    worker: reported !== null,
    upstream: replica.upstream,
    streams_from: upstreamNameOf(cluster, replica),
    timeline: own?.timeline ?? null,
    lsn: own === undefined ? null : formatLsn(own.replayed),
    lag_bytes: hasLag ? Math.max(0, Number(master.received - own.replayed)) : null,
    receive_lag_bytes: hasLag ? Math.max(0, Number(master.received - own.received)) : null,
    delay_ms: poll?.obstacleFacts.applyDelayMs ?? null,
    pending_restart: poll === null ? null : (poll.pendingRestart ?? []),
    error: replica.poll.kind === 'silent' ? failureText(replica.poll.failure) : null,
  };
}

/**
 * The node or replica from which `server` streams. Prefers the sender's pg_stat_replication, which also knows
 * a standby that this host cannot reach, or that uses another address than the registered one.
 */
export function upstreamNameOf({ nodes, replicas = [] }: ClusterPoll, server: NodePoll): string | null {
  const { name } = server.voter;
  const own = answered(server)?.observation;
  if (own !== undefined && own.walReceiver?.status !== 'streaming') return null;
  const others = [...nodes, ...replicas].filter(({ voter }) => voter.kind === 'node' && voter.name !== name);
  const sender =
    others.find((node) =>
      answered(node)?.observation.replication.some((row) => row.name === name && row.state === 'streaming'),
    ) ?? others.find(({ voter }) => own !== undefined && streamsFrom(own, voter));
  return sender?.voter.name ?? null;
}
