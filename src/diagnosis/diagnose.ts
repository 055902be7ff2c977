/**
 * Turns a poll of the cluster into findings. Every command, the dashboard and the metrics choose from them, so
 * that they cannot contradict each other. To add a warning, add a condition to the file of its subject. Pure.
 */

import { findingsOfBackups } from '../backup/findings/findings.js';
import type { Finding, View } from '../cluster/diagnosis/finding.js';
import { withoutFollowUps } from '../cluster/diagnosis/follow-ups.js';
import type { Forecast } from '../cluster/diagnosis/forecast/forecast.js';
import { forecastOf } from '../cluster/diagnosis/forecast/forecast.js';
import { obstaclesOf } from '../cluster/diagnosis/forecast/obstacles.js';
import { failoverLosses, lossFindings } from '../cluster/diagnosis/moves/losses.js';
import { comparisonFindings } from '../cluster/diagnosis/prerequisites/comparison.js';
import { clockFindings } from '../cluster/diagnosis/subjects/clocks.js';
import { connectionUseFindings } from '../cluster/diagnosis/subjects/connections.js';
import { diskFindings, hasGraverFinding } from '../cluster/diagnosis/subjects/disks.js';
import { durabilityFindings } from '../cluster/diagnosis/subjects/durability.js';
import { failedCheckFindings } from '../cluster/diagnosis/subjects/failed-checks.js';
import { failoverFindings } from '../cluster/diagnosis/subjects/failover.js';
import { followingFindings } from '../cluster/diagnosis/subjects/following.js';
import { gateFindings } from '../cluster/diagnosis/subjects/gate.js';
import { hostFindings } from '../cluster/diagnosis/subjects/hosts.js';
import { identityFindings } from '../cluster/diagnosis/subjects/identity.js';
import { lagFindings } from '../cluster/diagnosis/subjects/lag.js';
import {
  lateRenewalFindings,
  overloadFindings,
  starvationFindings,
} from '../cluster/diagnosis/subjects/load.js';
import { logicalFindings } from '../cluster/diagnosis/subjects/logical-slots.js';
import { loginFindings } from '../cluster/diagnosis/subjects/logins.js';
import { reportedLostLines } from '../cluster/diagnosis/subjects/lost-lines.js';
import { lowDiskFindings } from '../cluster/diagnosis/subjects/low-disks.js';
import { masterHealthFindings } from '../cluster/diagnosis/subjects/master-health.js';
import { masterLeaseFindings } from '../cluster/diagnosis/subjects/master-lease.js';
import { otherWalFindings } from '../cluster/diagnosis/subjects/other-wal.js';
import { outageFindings } from '../cluster/diagnosis/subjects/outage.js';
import { passwordFindings } from '../cluster/diagnosis/subjects/password.js';
import { plannedFindings } from '../cluster/diagnosis/subjects/planned-work.js';
import { quorumFindings } from '../cluster/diagnosis/subjects/quorum.js';
import { reachabilityFindings } from '../cluster/diagnosis/subjects/reachability.js';
import { readinessFindings } from '../cluster/diagnosis/subjects/readiness.js';
import { foreignRowFindings, registryFindings } from '../cluster/diagnosis/subjects/registry.js';
import { replicaTroubles } from '../cluster/diagnosis/subjects/replicas.js';
import { streamRoomFindings } from '../cluster/diagnosis/subjects/stream-room.js';
import { streamingFindings } from '../cluster/diagnosis/subjects/streaming.js';
import { syncFindings } from '../cluster/diagnosis/subjects/sync.js';
import { transactionIdFindings } from '../cluster/diagnosis/subjects/transaction-ids.js';
import { unappliedFindings } from '../cluster/diagnosis/subjects/unapplied.js';
import { versionFindings } from '../cluster/diagnosis/subjects/versions.js';
import { walSpaceFindings } from '../cluster/diagnosis/subjects/wal-space.js';
import { witnessFindings } from '../cluster/diagnosis/subjects/witnesses.js';
import { workerFindings } from '../cluster/diagnosis/subjects/workers.js';
import { zoneFindings } from '../cluster/diagnosis/subjects/zones.js';
import { type ClusterPoll, masterOf } from '../cluster/polls/cluster-poll.js';
import type { Following } from '../cluster/polls/following-probe.js';
import type { LateRenewal } from '../cluster/polls/late-renewals.js';
import type { SeenEndDates } from '../cluster/polls/login-poll.js';
import type { MoveFacts } from '../cluster/polls/move-facts.js';
import type { Reach, ServerFacts } from '../cluster/polls/server-facts.js';
import type { ForeignRows } from '../postgres/registry/foreign-rows.js';
import { findingsOfProxies } from '../proxy/findings/findings.js';

/** What was read of a cluster. Everything but the poll needs further queries, which only some commands make. */
export interface Inspection {
  readonly cluster: ClusterPoll;
  readonly servers?: readonly ServerFacts[];
  readonly reach?: readonly Reach[];
  readonly following?: Following | null;
  readonly moveFacts?: MoveFacts;
  readonly endDates?: SeenEndDates;
  readonly foreignRows?: ForeignRows | null;
  /** The findings that the caller has already. They count for the forecast, and are not repeated. */
  readonly known?: readonly Finding[];
  readonly lateRenewal?: LateRenewal | null;
}

export interface Diagnosis {
  readonly cluster: ClusterPoll;
  readonly forecast: Forecast;
  readonly findings: readonly Finding[];
}

export function diagnose(inspection: Inspection): Diagnosis {
  const { cluster, moveFacts, known = [] } = inspection;
  const facts = factFindings(inspection);
  const forecast = forecastOf(cluster, obstaclesOf(cluster), [...known, ...facts]);
  const findings = [
    ...masterLeaseFindings(cluster, forecast),
    ...withoutFollowUps(facts),
    ...failoverFindings(cluster, forecast),
    ...(moveFacts === undefined ? [] : failoverLosses(moveFacts, forecast.would_promote)),
  ];
  return { cluster, forecast, findings };
}

function factFindings({
  cluster,
  servers,
  reach = [],
  following = null,
  moveFacts,
  endDates = new Map(),
  lateRenewal = null,
  foreignRows = null,
  known = [],
}: Inspection): readonly Finding[] {
  return [
    ...transactionIdFindings(cluster),
    ...outageFindings(cluster, reach),
    ...starvationFindings(cluster),
    ...identityFindings(cluster),
    ...otherWalFindings(cluster),
    ...connectionUseFindings(cluster),
    ...reachabilityFindings(cluster, reach),
    ...loginFindings(cluster, endDates, Date.now()),
    ...passwordFindings(cluster),
    ...workerFindings(cluster),
    ...diskFindings(cluster),
    ...walSpaceFindings(cluster),
    ...lowDiskFindings(cluster, (node, place) => hasGraverFinding(cluster, node, place)),
    ...streamRoomFindings(cluster),
    ...findingsOfBackups(cluster),
    ...findingsOfProxies(cluster),
    ...masterHealthFindings(cluster),
    ...failedCheckFindings(cluster),
    ...reportedLostLines(cluster),
    ...hostFindings(cluster),
    ...unappliedFindings(cluster),
    ...versionFindings(cluster),
    ...gateFindings(cluster),
    ...readinessFindings(cluster, known),
    ...streamingFindings(cluster),
    ...witnessFindings(cluster),
    ...quorumFindings(cluster),
    ...overloadFindings(cluster),
    ...lateRenewalFindings(cluster, lateRenewal),
    ...plannedFindings(cluster),
    ...syncFindings(cluster),
    ...durabilityFindings(cluster),
    ...zoneFindings(cluster),
    ...replicaTroubles(cluster),
    ...lagFindings(cluster),
    ...registryFindings(cluster),
    ...foreignRowFindings(foreignRows),
    ...clockFindings(cluster),
    ...(servers === undefined ? [] : comparisonFindings(cluster, servers)),
    ...(following === null ? [] : followingFindings(following, masterOf(cluster) && cluster.registry.master)),
    ...(moveFacts === undefined ? [] : logicalFindings(moveFacts.logical)),
    ...(moveFacts === undefined ? [] : lossFindings(moveFacts)),
  ];
}

export function findingsFor(view: View, { findings }: Diagnosis): readonly Finding[] {
  return findings.filter(({ shownBy }) => shownBy.includes(view));
}

/** For the dashboard and the metrics: every problem, and every warning but the advice that only `check` gives. */
export function troublesOf({ findings }: Diagnosis): readonly Finding[] {
  const isAdvice = ({ shownBy }: Finding): boolean => shownBy.length === 1 && shownBy[0] === 'check';
  return findings.filter((one) => one.level === 'problem' || (one.level === 'warning' && !isAdvice(one)));
}
