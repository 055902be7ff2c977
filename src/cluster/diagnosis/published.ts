/** The diagnosis for readers who may see no secret: the dashboard, the metrics, and the views health and findings. Pure. */

import { maskConninfo } from '../../core/formats/conninfo.js';
import type { PublishedDiagnosis, PublishedFinding } from '../../postgres/reports/diagnosis-file.js';
import { type Diagnosis, troublesOf } from './diagnose.js';
import { type Finding, shortFix } from './finding.js';
import { verdictFindings } from './subjects/failover.js';
import { withoutLease } from './subjects/master-lease.js';
import { notApplied } from './subjects/unapplied.js';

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
    fix: maskConninfo(shortFix(found) ?? 'run pgkeeper check'),
  };
}

export function publishedDiagnosis(diagnosis: Diagnosis): PublishedDiagnosis {
  const { cluster, forecast } = diagnosis;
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
      .map(publishedFinding),
  };
}
