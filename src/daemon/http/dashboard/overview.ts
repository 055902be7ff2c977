/** What the dashboard shows of a poll. It copies chosen fields only, because a poll holds conninfos. Pure. */

import { backupReports, masterOf } from '../../../backup/findings/backups.js';
import type { ClusterStatus, NodeStatus, ReplicaStatus } from '../../../cluster/diagnosis/cluster-status.js';
import type { Forecast } from '../../../cluster/diagnosis/forecast/forecast.js';
import { upstreamNameOf } from '../../../cluster/diagnosis/replica-status.js';
import { farBehind } from '../../../cluster/diagnosis/subjects/lag.js';
import { commitsWait } from '../../../cluster/diagnosis/subjects/sync.js';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import { nodeOf } from '../../../cluster/polls/cluster-poll.js';
import { listenerUrlOf } from '../../../cluster/polls/listener-url.js';
import { maskConninfo } from '../../../core/formats/conninfo.js';
import { diagnose, troublesOf } from '../../../diagnosis/diagnose.js';
import { publishedFinding } from '../../../diagnosis/published.js';
import { statusFrom } from '../../../diagnosis/status.js';
import type { Cluster, Level, Member, Overview, Takeover } from '../../../http/dashboard/data.js';
import { formatDuration } from '../../../text/duration.js';
import { parseState } from '../../../text/worker-state.js';
import { healthOf } from './health.js';

export function overviewOf(poll: ClusterPoll): Pick<Overview, 'health'> & { readonly cluster: Cluster } {
  const diagnosis = diagnose({ cluster: poll });
  const { forecast } = diagnosis;
  const status = statusFrom(diagnosis);
  const troubles = troublesOf(diagnosis);
  const isHolding = troubles.some(({ code }) => code === commitsWait.code);
  const troubled = new Set(troubles.map(({ node }) => node));
  const lagging = new Set(troubles.filter(({ code }) => code === farBehind.code).map(({ node }) => node));
  const cluster: Cluster = {
    epoch: status.epoch,
    master: status.master,
    votes: status.quorum,
    sync: syncText(status, isHolding),
    members: [
      ...status.nodes.map((node) => memberOf(poll, node, forecast.master_alive, lagging.has(node.name))),
      ...status.replicas.map((replica) => replicaMember(poll, replica, troubled.has(replica.name))),
    ],
    takeover: takeoverOf(forecast),
    warnings: troubles.map(publishedFinding).map(({ message, fix }) => ({ text: message, remedy: fix })),
    backups: backupsOf(poll),
  };
  return { health: healthOf(status, cluster, isHolding), cluster };
}

function backupsOf(poll: ClusterPoll): Cluster['backups'] {
  const endedAt = backupReports(poll).newest?.endedAt ?? null;
  const test = masterOf(poll)?.logins?.restore?.test ?? null;
  return endedAt === null && test === null ? null : { endedAt, test };
}

function syncText(status: ClusterStatus, isHolding: boolean): string {
  const {
    sync,
    sync_set: { needed, members },
  } = status;
  const zones = status.commits_in_two_zones === true ? ', so it is in two zones' : '';
  if (isHolding) return 'The master holds back all commits.';
  if (sync === 'off') return 'Synchronous replication is off: a failover can lose the latest commits.';
  if (sync === 'degraded') return 'Synchronous replication is degraded: commits wait for no standby.';
  return `Each commit waits for ${needed < members.length ? `${needed} of ` : ''}${members.join(', ')}${zones}.`;
}

function streamOf(poll: ClusterPoll, sender: string | null): Pick<Member, 'upstream' | 'isSenderSilent'> {
  const polled = [...poll.nodes, ...(poll.replicas ?? [])].find(({ voter }) => voter.name === sender);
  const isSenderSilent = polled?.poll.kind === 'silent';
  return { upstream: isSenderSilent ? null : sender, isSenderSilent };
}

function memberOf(poll: ClusterPoll, node: NodeStatus, isMasterAlive: boolean, isFarBehind: boolean): Member {
  const polled = nodeOf(poll, node.name);
  const stream = streamOf(poll, polled === undefined ? null : upstreamNameOf(poll, polled));
  const reported = poll.registered.find(({ name }) => name === node.name)?.state ?? '';
  const lacksWorker = node.reachable && !node.worker && node.role !== 'witness';
  const state = lacksWorker ? 'no worker' : node.state;
  return {
    name: node.name,
    role: node.role,
    level: levelOf(node, poll.registry.master, stream.upstream !== null && !isFarBehind),
    state: node.disk === null ? state : `${state}, disk ${node.disk}`,
    isReachable: node.reachable,
    address: node.address,
    zone: node.zone,
    ...stream,
    isFormerMaster:
      !node.reachable && node.name !== poll.registry.master && parseState(reported).role === 'master',
    syncState: node.sync_state,
    lagBytes: isMasterAlive ? node.lag_bytes : null,
    timeline: node.timeline,
    lsn: node.lsn,
    voteFor: node.lease,
    dashboard: polled === undefined ? null : listenerUrlOf(polled, '/ui'),
  };
}

function replicaMember(poll: ClusterPoll, replica: ReplicaStatus, isTroubled: boolean): Member {
  const { name, reachable, delay_ms: delayMs } = replica;
  const polled = poll.replicas?.find(({ voter }) => voter.name === name);
  const state =
    replica.role === 'promoted' ? 'promoted' : reachable && !replica.worker ? 'no worker' : replica.state;
  return {
    name,
    role: 'replica',
    level: !reachable || replica.role === 'promoted' ? 'problem' : isTroubled ? 'warning' : 'ok',
    state: delayMs ? `${state}, delayed by ${formatDuration(delayMs)}` : state,
    isReachable: reachable,
    address: replica.address,
    zone: null,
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

function levelOf(node: NodeStatus, master: string | null, keepsUp: boolean): Level {
  if (!node.reachable || node.disk !== null) return 'problem';
  if (node.role === 'witness') return 'ok';
  if ((node.role === 'master') !== (node.name === master)) return 'problem';
  const state = parseState(node.state);
  if (node.role === 'master') return state.role === 'master' ? 'ok' : 'warning';
  return state.name === 'standby:connected' && keepsUp ? 'ok' : 'warning';
}

function takeoverOf(forecast: Forecast): Takeover {
  const { outage } = forecast;
  return {
    isMasterAlive: forecast.master_alive,
    next: forecast.would_promote,
    why: forecast.why,
    places: forecast.places.map(({ name, place, reason }) => ({ name, place, reason: maskConninfo(reason) })),
    blockedBy:
      forecast.unknown.length > 0
        ? [maskConninfo(forecast.reason ?? '')]
        : forecast.blockers.map(({ text }) => maskConninfo(text)),
    doubt: forecast.can_fail_over === null ? maskConninfo(forecast.reason ?? '') : null,
    wayOut: forecast.way_out?.split('\n').map(maskConninfo) ?? [],
    outage: outage && {
      crashMs: outage.crash_ms + outage.fencing_command_ms,
      silenceMs: outage.silence_needs_operator ? null : outage.silence_ms + outage.fencing_command_ms,
    },
  };
}
