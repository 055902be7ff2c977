/** The cluster at a glance, as `pgkeeper status` and the HTTP routes show it. */

import { failureText } from '../cluster/connection/failure-text.js';
import type { ClusterStatus, NodeStatus } from '../cluster/diagnosis/cluster-status.js';
import { warningText } from '../cluster/diagnosis/finding.js';
import { replicaStatuses } from '../cluster/diagnosis/replica-status.js';
import { diskTroubleOf } from '../cluster/diagnosis/subjects/disks.js';
import { hostConditionsOf } from '../cluster/diagnosis/subjects/hosts.js';
import { lagOf } from '../cluster/diagnosis/subjects/lag.js';
import { lapseOf } from '../cluster/diagnosis/subjects/master-lease.js';
import { contactAgeMs } from '../cluster/diagnosis/subjects/streaming.js';
import { clusterNameOf } from '../cluster/polls/cluster-name.js';
import type { ClusterPoll, NodePoll } from '../cluster/polls/cluster-poll.js';
import { answered, answerOf, syncOf, workerStateOf } from '../cluster/polls/cluster-poll.js';
import { votesOfMaster } from '../cluster/polls/quorum.js';
import type { Answered } from '../cluster/polls/server-poll.js';
import { shownAddress } from '../cluster/polls/shown-address.js';
import { syncSetOf } from '../cluster/polls/sync-set.js';
import { zoneModeOf } from '../cluster/polls/zones.js';
import { formatLsn } from '../core/formats/lsn.js';
import { pauseOf } from '../core/model/plan.js';
import { hasStream } from '../core/model/types.js';
import { areCommitsInTwoZones, zoneOf } from '../core/model/zones.js';
import type { Diagnosis } from './diagnose.js';
import { diagnose, findingsFor } from './diagnose.js';

export function statusOf(cluster: ClusterPoll): ClusterStatus {
  return statusFrom(diagnose({ cluster }));
}

export function statusFrom(diagnosis: Diagnosis): ClusterStatus {
  const { cluster, forecast } = diagnosis;
  const { registry } = cluster;
  const master = answerOf(cluster, registry.master);
  const lapse = lapseOf(cluster);
  return {
    cluster_name: clusterNameOf(cluster),
    epoch: registry.epoch,
    master: registry.master,
    asked: cluster.asked ?? null,
    would_promote: forecast.would_promote,
    sync: syncOf(registry),
    sync_mode: forecast.commits.sync_mode,
    zone_mode: zoneModeOf(cluster),
    commits_in_two_zones: areCommitsInTwoZones(registry),
    sync_set: syncSetOf(registry),
    pause: pauseOf(registry),
    quorum: votesOfMaster(cluster),
    ...(lapse === null
      ? {}
      : {
          without_lease: {
            for_ms: lapse.withoutLeaseMs,
            grace_left_ms: lapse.graceLeftMs,
            ...(lapse.isStarved && { overloaded: true }),
          },
        }),
    nodes: cluster.nodes.map((node) => nodeStatus(diagnosis, node, master)),
    replicas: replicaStatuses(cluster),
    warnings: [
      ...findingsFor('status', diagnosis).map(warningText),
      ...(forecast.blockers.some(({ code }) => code === 'finding')
        ? ['a failover would fail; pgkeeper explain shows why']
        : []),
    ],
  };
}

function nodeStatus({ cluster, forecast }: Diagnosis, node: NodePoll, master: Answered | null): NodeStatus {
  const { voter } = node;
  const poll = answered(node);
  const observation = poll?.observation ?? null;
  const registered = cluster.registered.find((row) => row.name === voter.name);
  const state = shownState(cluster, node);
  const walDiffers = cluster.otherWal?.has(voter.name) === true;
  const isWitness = voter.kind === 'witness';
  const isMaster = observation === null ? cluster.registry.master === voter.name : !observation.inRecovery;
  const contactMs = isWitness || poll === null ? null : contactAgeMs(cluster.registry, poll);
  return {
    name: voter.name,
    address: shownAddress(voter.conninfo),
    replication_host: voter.replicationHost ?? null,
    zone: zoneOf(cluster.registry, voter.name),
    role: isWitness ? 'witness' : isMaster ? 'master' : 'standby',
    state: isWitness && poll !== null ? 'witness' : (state ?? 'unreachable'),
    reachable: poll !== null,
    is_nextmaster: forecast.would_promote === voter.name,
    is_sync: syncSetOf(cluster.registry).members.includes(voter.name) && !walDiffers,
    sync_state:
      master?.observation.inRecovery === false && (observation === null || hasStream(observation))
        ? (master.syncStates?.get(voter.name) ?? null)
        : null,
    timeline: isWitness ? null : (observation?.timeline ?? null),
    lsn: observation === null || isWitness ? null : formatLsn(observation.replayed),
    lag_bytes: isWitness ? null : lagOf(node, master),
    since: registered?.state === state ? (registered?.since ?? null) : null,
    lease: poll?.voteHolder ?? null,
    heard_of_master: contactMs === null ? null : new Date(Date.now() - contactMs).toISOString(),
    worker: !isWitness && state !== null,
    wal_differs: walDiffers,
    disk: diskTroubleOf(cluster, voter.name)?.kind ?? null,
    host_conditions: hostConditionsOf(cluster, voter.name),
    gate: isWitness ? null : (observation?.gate?.state ?? null),
    pending_restart: isWitness || poll === null ? null : (poll.pendingRestart ?? []),
    error: node.poll.kind === 'silent' ? failureText(node.poll.failure) : null,
  };
}

/** For an unreachable server, ignores a worker state that implies a running server (standby:*, master:*). */
function shownState(cluster: ClusterPoll, node: NodePoll): string | null {
  const state = workerStateOf(cluster, node.voter.name);
  const impliesServer = state?.role === 'standby' || state?.role === 'master';
  return node.poll.kind === 'silent' && impliesServer ? null : (state?.text ?? null);
}
