/** The checks that compare the settings and versions of all nodes. Pure. */
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import type { ServerFacts } from '../../polls/server-facts.js';
import type { Finding } from '../finding.js';
import { about } from '../finding.js';
import { findingsOfAgreement } from './agreement.js';
import { driftFindings } from './drift.js';
import { limitFindings } from './limits.js';
import { slotFindings } from './slots.js';
import { traceFindings } from './traces.js';

export function comparisonFindings(cluster: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  return [
    ...limitFindings(facts),
    ...versionFindings(facts),
    ...findingsOfAgreement(cluster, facts),
    ...driftFindings(facts),
    ...slotFindings(cluster, facts),
    ...traceFindings(cluster, facts),
  ];
}

function versionFindings(facts: readonly ServerFacts[]): readonly Finding[] {
  const versions = [...new Set(facts.map((one) => one.versionNum))];
  if (versions.length < 2) return [];
  const list = facts.map((one) => `${one.name} ${one.version}`).join(', ');
  return [
    about(
      'warning',
      null,
      'version',
      `the servers have different versions: ${list}`,
      'install the same minor version everywhere',
    ),
  ];
}
