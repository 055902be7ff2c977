/** The cluster in the shape of Patroni's `GET /cluster`. Pure. */

import type { ClusterStatus, ReplicaStatus } from '../../cluster/diagnosis/cluster-status.js';
import { answered, type ClusterPoll, type NodePoll } from '../../cluster/polls/cluster-poll.js';
import { listenerUrlOf } from '../../cluster/polls/listener-url.js';
import type { Answered } from '../../cluster/polls/server-poll.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { statusOf } from '../../diagnosis/status.js';
import { defaultPort } from '../../postgres/client/node-address.js';

const unknown = 'unknown';

/** Witnesses are left out: Patroni's tools expect every member to have the data. */
export function patroniCluster(cluster: ClusterPoll, scope: string): object {
  const status = statusOf(cluster);
  const members = [...cluster.nodes, ...(cluster.replicas ?? [])]
    .filter(({ voter }) => voter.kind === 'node')
    .sort((a, b) => (a.voter.name < b.voter.name ? -1 : 1))
    .map((node) => memberOf(node, status));
  return { members, scope, ...(status.pause === null ? {} : { pause: true }) };
}

function memberOf(node: NodePoll, status: ClusterStatus): object {
  const { name, conninfo } = node.voter;
  const poll = answered(node);
  const { host, port } = addressOf(conninfo) ?? { host: '', port: Number(defaultPort) };
  const shown = status.nodes.find((one) => one.name === name);
  const replica = status.replicas.find((one) => one.name === name);
  const hasLease = status.master === name && status.quorum.held >= status.quorum.needed;
  const isLeader = hasLease && poll?.observation.inRecovery === false;
  const standbyRole = { sync: 'sync_standby', quorum: 'quorum_standby' }[shown?.sync_state ?? ''];
  const apiUrl = listenerUrlOf(node, '/patroni');
  const isStreaming = poll?.observation.walReceiver?.status === 'streaming';
  return {
    name,
    role: isLeader ? 'leader' : (standbyRole ?? 'replica'),
    state: poll === null ? 'stopped' : isStreaming ? 'streaming' : 'running',
    host,
    port,
    ...(apiUrl === null ? {} : { api_url: apiUrl }),
    ...(poll === null ? {} : { timeline: poll.observation.timeline }),
    ...(isLeader ? {} : positionsOf(poll, status, (shown ?? replica)?.lag_bytes ?? null)),
    ...(replica === undefined ? {} : { tags: tagsOf(replica) }),
  };
}

/** Patroni's tags that describe a replica. */
function tagsOf({ upstream, delay_ms: delayMs }: ReplicaStatus): object {
  return {
    nofailover: true,
    nosync: true,
    ...(delayMs ? { noloadbalance: true } : {}),
    ...(upstream === null ? {} : { replicatefrom: upstream }),
  };
}

function positionsOf(
  poll: Answered | null,
  { master, nodes }: ClusterStatus,
  lagBytes: number | null,
): object {
  const standby = poll?.observation.inRecovery === true ? poll.observation : null;
  const hasMaster = nodes.some(
    ({ name, role, reachable }) => name === master && role === 'master' && reachable,
  );
  const lag = standby !== null && hasMaster ? lagBytes : null;
  const unreplayed = standby === null ? 0 : Number(standby.received - standby.replayed);
  const replayed = standby === null ? unknown : formatLsn(standby.replayed);
  return {
    lag: lag ?? unknown,
    receive_lag: lag === null ? unknown : Math.max(0, lag - unreplayed),
    replay_lag: lag ?? unknown,
    lsn: replayed,
    receive_lsn: standby === null ? unknown : formatLsn(standby.received),
    replay_lsn: replayed,
  };
}
