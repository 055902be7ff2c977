/** What the dashboard shows of a poll. It copies chosen fields only, because a poll holds conninfos. Pure. */
import { maskConninfo } from '../../../core/formats/conninfo.js';
import type { Cluster, Level, Member, Overview, Takeover } from '../../../http/dashboard/data.js';
import { formatBytes } from '../../../text/bytes.js';
import { formatDuration } from '../../../text/duration.js';
import { type ClusterPoll, holdsCommits } from '../../cluster/cluster-poll.js';
import type { ClusterStatus, NodeStatus, ReplicaStatus } from '../../cluster/cluster-status.js';
import { strictWaitOf } from '../../cluster/durability.js';
import { type Forecast, forecastOf } from '../../cluster/forecast.js';
import { replicaTroubles, senderOf } from '../../cluster/replica-status.js';
import { statusOf } from '../../commands/status.js';
import { listenerUrlOf } from '../listener-url.js';
import { healthOf } from './health.js';
import { withRemedy } from './remedies.js';

/** Eight WAL segments of the default size. The page must not say that all is well beside such a lag. */
const farBehindBytes = 128 * 1024 * 1024;

export function overviewOf(poll: ClusterPoll): Pick<Overview, 'health'> & { readonly cluster: Cluster } {
  const status = statusOf(poll);
  const forecast = forecastOf(poll);
  const isHolding = holdsCommits(poll) || strictWaitOf(poll) !== null;
  // The forecast repeats some warnings of `status`.
  const further = forecast.warnings.filter((text) => !status.warnings.some((known) => known.includes(text)));
  const cluster: Cluster = {
    epoch: status.epoch,
    master: status.master,
    votes: status.quorum,
    sync: syncText(status, isHolding),
    members: [
      ...status.nodes.map((node) => memberOf(poll, node, forecast.master_alive)),
      ...status.replicas.map((replica) => replicaMember(poll, replica)),
    ],
    takeover: takeoverOf(forecast),
    warnings: [...status.warnings, ...further, ...lagWarnings(status)].map(maskConninfo).map(withRemedy),
  };
  return { health: healthOf(status, cluster, isHolding), cluster };
}

function lagWarnings({ nodes, replicas }: ClusterStatus): readonly string[] {
  return [...nodes, ...replicas.map(withoutDelay)]
    .filter(isFarBehind)
    .map(
      ({ name, lag_bytes: lag }) =>
        `${name} is ${formatBytes(lag)} behind; if the lag keeps growing, check its network, its disk and its long queries`,
    );
}

/** The replay of a delayed replica is meant to be behind. */
function withoutDelay(replica: ReplicaStatus): ReplicaStatus {
  return replica.delay_ms ? { ...replica, lag_bytes: replica.receive_lag_bytes } : replica;
}

function isFarBehind({ lag_bytes: lag }: Pick<NodeStatus, 'lag_bytes'>): boolean {
  return lag !== null && lag >= farBehindBytes;
}

function syncText({ sync, sync_set: { needed, members } }: ClusterStatus, isHolding: boolean): string {
  if (isHolding) return 'The master holds back all commits.';
  if (sync === 'off') return 'Synchronous replication is off: a failover can lose the latest commits.';
  if (sync === 'degraded') return 'Synchronous replication is degraded: commits wait for no standby.';
  return `Each commit waits for ${needed < members.length ? `${needed} of ` : ''}${members.join(', ')}.`;
}

function streamOf(poll: ClusterPoll, sender: string | null): Pick<Member, 'upstream' | 'isSenderSilent'> {
  const polled = [...poll.nodes, ...(poll.replicas ?? [])].find(({ voter }) => voter.name === sender);
  const isSenderSilent = polled?.poll.kind === 'silent';
  return { upstream: isSenderSilent ? null : sender, isSenderSilent };
}

function memberOf(poll: ClusterPoll, node: NodeStatus, isMasterAlive: boolean): Member {
  const polled = poll.nodes.find(({ voter }) => voter.name === node.name);
  const stream = streamOf(poll, polled === undefined ? null : senderOf(poll, polled));
  const reported = poll.registered.find(({ name }) => name === node.name)?.state ?? '';
  const lacksWorker = node.reachable && !node.worker && node.role !== 'witness';
  const state = lacksWorker ? 'no worker' : node.state;
  return {
    name: node.name,
    role: node.role,
    level: levelOf(node, poll.registry.master, stream.upstream),
    state: node.disk === null ? state : `${state}, disk ${node.disk}`,
    isReachable: node.reachable,
    address: node.address,
    ...stream,
    isFormerMaster: !node.reachable && node.name !== poll.registry.master && reported.startsWith('master:'),
    syncState: node.sync_state,
    lagBytes: isMasterAlive ? node.lag_bytes : null,
    timeline: node.timeline,
    lsn: node.lsn,
    voteFor: node.lease,
    dashboard: polled === undefined ? null : listenerUrlOf(polled, '/ui'),
  };
}

function replicaMember(poll: ClusterPoll, replica: ReplicaStatus): Member {
  const { name, reachable, delay_ms: delayMs } = replica;
  const polled = poll.replicas?.find(({ voter }) => voter.name === name);
  const isTroubled =
    replicaTroubles(poll).some(({ node }) => node === name) || isFarBehind(withoutDelay(replica));
  const state =
    replica.role === 'promoted' ? 'promoted' : reachable && !replica.worker ? 'no worker' : replica.state;
  return {
    name,
    role: 'replica',
    level: !reachable || replica.role === 'promoted' ? 'problem' : isTroubled ? 'warning' : 'ok',
    state: delayMs ? `${state}, delayed by ${formatDuration(delayMs)}` : state,
    isReachable: reachable,
    address: replica.address,
    ...streamOf(poll, replica.streams_from),
    isFormerMaster: false,
    syncState: null,
    lagBytes: replica.lag_bytes,
    timeline: replica.timeline,
    lsn: replica.lsn,
    voteFor: null,
    dashboard: polled === undefined ? null : listenerUrlOf(polled, '/ui'),
  };
}

function levelOf(node: NodeStatus, master: string | null, upstream: string | null): Level {
  if (!node.reachable || node.disk !== null) return 'problem';
  if (node.role === 'witness') return 'ok';
  if ((node.role === 'master') !== (node.name === master)) return 'problem';
  if (node.role === 'master') return node.state.startsWith('master:') ? 'ok' : 'warning';
  return node.state === 'standby:connected' && upstream !== null && !isFarBehind(node) ? 'ok' : 'warning';
}

function takeoverOf(forecast: Forecast): Takeover {
  const { outage } = forecast;
  return {
    isMasterAlive: forecast.master_alive,
    next: forecast.would_promote,
    why: forecast.why,
    places: forecast.places.map(({ name, place, reason }) => ({ name, place, reason: maskConninfo(reason) })),
    blockedBy: forecast.blocked_by,
    wayOut: forecast.way_out?.split('\n').map(maskConninfo) ?? [],
    outage: outage && {
      crashMs: outage.crash_ms + outage.fencing_command_ms,
      silenceMs: outage.silence_ms + outage.fencing_command_ms,
    },
  };
}
