/** What `status`, `check` and the dashboard say about the replicas. Pure. */
import { streamsFrom } from '../../core/detection/suspicion.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { failureText } from '../connection/failure-text.js';
import {
  answered,
  type ClusterPoll,
  type NodePoll,
  type ReplicaPoll,
  workerStateOf,
} from './cluster-poll.js';
import type { ReplicaStatus } from './cluster-status.js';
import { about, type Finding, type Level } from './finding.js';
import { shownAddress } from './shown-address.js';

export function replicaStatuses(cluster: ClusterPoll): readonly ReplicaStatus[] {
  return (cluster.replicas ?? []).map((replica) => replicaStatus(cluster, replica));
}

function replicaStatus(cluster: ClusterPoll, replica: ReplicaPoll): ReplicaStatus {
  const { name, conninfo } = replica.voter;
  const poll = answered(replica);
  const own = poll?.observation;
  const master = answered(
    cluster.nodes.find(({ voter }) => voter.name === cluster.registry.master),
  )?.observation;
  const reported = workerStateOf(cluster, name);
  // These states imply a running server.
  const state = poll === null && reported?.startsWith('replica:') ? null : reported;
  const hasLag = own?.inRecovery === true && master?.inRecovery === false;
  return {
    name,
    address: shownAddress(conninfo),
    role: own?.inRecovery === false ? 'promoted' : 'replica',
    state: state ?? 'unreachable',
    reachable: poll !== null,
    worker: reported !== null,
    upstream: replica.upstream,
    streams_from: senderOf(cluster, replica),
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
export function senderOf({ nodes, replicas = [] }: ClusterPoll, server: NodePoll): string | null {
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

/** Each text is about the finding's node. Only a promoted replica is a problem: no other blocks a failover. */
export function replicaTroubles(cluster: ClusterPoll): readonly Finding[] {
  return (cluster.replicas ?? []).flatMap((replica) =>
    troublesOf(replicaStatus(cluster, replica), answered(replica)?.observation.replayPaused === true),
  );
}

function troublesOf(replica: ReplicaStatus, isPaused: boolean): readonly Finding[] {
  const { name, state, upstream, streams_from: sender, pending_restart: pending } = replica;
  const one = (text: string, mend: string, level: Level = 'warning'): readonly Finding[] => [
    about(level, name, 'replica', text, mend),
  ];
  const remove = `pgkeeper del-replica ${name}`;
  const rejoin = 'stop its worker, run pgkeeper rejoin on its host, and start the worker again';
  if (!replica.reachable)
    return one(`cannot be reached (${replica.error})`, `start it, or if it is gone for good: ${remove}`);
  if (replica.role === 'promoted')
    return one(
      'was promoted, and accepts writes that the cluster will never have',
      `to keep it apart: ${remove}. To discard those writes, stop its server, ${rejoin}`,
      'problem',
    );
  const stream = (): readonly Finding[] => {
    if (state === 'replica:diverged')
      return one(
        'needs a rewind or a copy, which would discard data that only it has',
        `save what you need from it, then ${rejoin}`,
      );
    if (sender === null)
      return one(
        'does not stream',
        replica.delay_ms
          ? 'a delayed replica streams again when it has replayed the WAL that it has; if this lasts longer than its delay, see the log of its server'
          : 'see the logs of its server and its worker',
      );
    return upstream === null || upstream === sender
      ? []
      : one(
          `streams from ${sender}, not from its upstream ${upstream}`,
          `it returns when ${upstream} is fit`,
        );
  };
  return [
    ...(replica.worker ? [] : one('has no running worker', 'on its host, run systemctl start pgkeeper')),
    ...stream(),
    ...(isPaused
      ? one('has paused its replay', 'its server log says why; to go on: SELECT pg_wal_replay_resume()')
      : []),
    ...(pending?.length ? one(`has a pending restart for ${pending.join(', ')}`, 'restart its server') : []),
  ];
}
