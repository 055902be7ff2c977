/** The diagnosis for readers who may see no secret: the dashboard, the metrics, and the views health and findings. Pure. */

import { isExpected } from '../cluster/diagnosis/expected.js';
import { type Finding, shortFix } from '../cluster/diagnosis/finding.js';
import { verdictFindings } from '../cluster/diagnosis/subjects/failover.js';
import { lostLinesCode } from '../cluster/diagnosis/subjects/lost-lines.js';
import { withoutLease } from '../cluster/diagnosis/subjects/master-lease.js';
import { notApplied } from '../cluster/diagnosis/subjects/unapplied.js';
import { answered, type ClusterPoll, type NodePoll, workerStateOf } from '../cluster/polls/cluster-poll.js';
import { noWork, type RunningWork } from '../cluster/polls/running-work.js';
import { maskConninfo } from '../core/formats/conninfo.js';
import type { PublishedDiagnosis, PublishedFinding } from '../postgres/reports/diagnosis-file.js';
import { type Diagnosis, troublesOf } from './diagnose.js';

/** The dashboard's warnings, and a blocked or unknown failover, which it shows in a panel of its own. */
export function troublesWithVerdict(diagnosis: Diagnosis): readonly Finding[] {
  const verdict = verdictFindings(diagnosis.forecast, diagnosis.findings);
  return [...troublesOf(diagnosis), ...verdict.filter(({ level }) => level !== 'ok')];
}

export function publishedFinding(found: Finding): PublishedFinding {
  const { level, node, topic, code, sentence } = found;
  // That reason may quote a setting or a rule.
  const message = code === notApplied.code ? sentence.replace(/: .*/, '') : maskConninfo(sentence);
  return {
    severity: level,
    node,
    topic,
    message,
    // The lost lines are the whole fix, and none of them has a secret.
    fix: maskConninfo((code === lostLinesCode ? found.fix : shortFix(found)) ?? 'run pgkeeper check'),
  };
}

export function publishedDiagnosis(diagnosis: Diagnosis, work: RunningWork = noWork): PublishedDiagnosis {
  const { cluster, forecast } = diagnosis;
  const servers = [...cluster.nodes, ...(cluster.replicas ?? [])];
  const reason = [
    ...diagnosis.findings.filter(({ code }) => code === withoutLease.code).map(({ sentence }) => sentence),
    ...(forecast.reason === null ? [] : [forecast.reason]),
  ].join('; ');
  return {
    epoch: cluster.registry.epoch,
    version: cluster.registry.version,
    master: forecast.master_alive ? forecast.master : null,
    canFailOver: forecast.can_fail_over,
    nextMaster: forecast.would_promote,
    reason: maskConninfo(reason) || null,
    findings: troublesWithVerdict(diagnosis)
      .toSorted((a, b) => Number(b.level === 'problem') - Number(a.level === 'problem'))
      .map((found) => ({
        ...publishedFinding(found),
        code: found.code,
        subject: found.subject ?? '',
        isPlanned: isExpected(found, cluster.registry, work),
      })),
    unobserved: servers.filter((one) => !isObserved(cluster, one)).map(({ voter }) => voter.name),
    unchecked: servers.filter((one) => answered(one)?.logins?.isUnchecked).map(({ voter }) => voter.name),
  };
}

function isObserved(cluster: ClusterPoll, { voter, poll }: NodePoll): boolean {
  if (poll.kind === 'silent') return false;
  if (voter.name === cluster.registry.master && isUnread(cluster.masterHealth)) return false;
  return voter.kind === 'witness' || workerStateOf(cluster, voter.name) !== null;
}

/** Load has kept the poll from reading it. Another error has a finding, or lasts for good. */
function isUnread(health: ClusterPoll['masterHealth']): boolean {
  return health != null && 'cause' in health && health.cause === 'busy';
}
