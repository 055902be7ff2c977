/** Planned work that has not ended: a pause, maintenance, a pending restart, an open request. Pure. */

import { openRequest, pauseOf } from '../../../core/model/plan.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answeringNodes } from '../../polls/cluster-poll.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Advice, Finding } from '../finding.js';
import { condition, findingOf, nodeFinding } from '../finding.js';

const paused = condition('paused', 'problem', 'pause', 'polled');
const inMaintenance = condition('maintenance', 'warning', 'maintenance', 'polled');
// `check` reports a pending restart by setting, where it matters.
const pendingRestart = condition('pending-restart', 'warning', 'restart', 'none', ['status']);
const requestOpen = condition('request-open', 'warning', 'request', 'none', ['status']);

const pauses: Readonly<Record<'on' | 'ending', Advice>> = {
  on: {
    text: 'the cluster is paused: there is no automatic failover',
    fix: 'when the work is done: pgkeeper resume',
  },
  ending: {
    text: "the cluster is paused until the master's worker holds its votes: pgkeeper resume has been run",
    fix: "if this lasts, check that the master's worker runs",
  },
};

function restartAdvice({ lostLines: lost, logins }: Answered): string {
  if (lost === undefined && logins?.hasLostLines === true)
    return 'a restart may remove the commit gate; first run pgkeeper check';
  const effect = lost?.losesGate === true ? 'the commit gate' : 'the lost settings';
  if (!lost) return 'run pgkeeper restart --pending';
  return lost.lines.length === 0
    ? 'a restart removes the commit gate; first run pgkeeper check'
    : `a restart removes ${effect}; first put back the lines that pgkeeper check shows`;
}

export function plannedFindings(cluster: ClusterPoll): readonly Finding[] {
  const { registry } = cluster;
  const found: Finding[] = [];
  const pause = pauseOf(registry);
  if (pause !== null) found.push(findingOf(paused, null, pauses[pause].text, pauses[pause].fix));
  for (const { name } of registry.nodes.filter(({ maintenance }) => maintenance === true)) {
    const text = 'is in maintenance: it will not be promoted, and its worker will not restart PostgreSQL';
    found.push(
      nodeFinding(inMaintenance, name, text, `when the work is done: pgkeeper maintenance ${name} off`),
    );
  }
  for (const { voter, poll } of answeringNodes(cluster)) {
    if (!poll.pendingRestart?.length) continue;
    const text = `has a pending restart for ${poll.pendingRestart.join(', ')}`;
    found.push(nodeFinding(pendingRestart, voter.name, text, restartAdvice(poll)));
  }
  const request = openRequest(registry);
  if (request !== null) {
    const text = `${request.kind} to ${request.target ?? 'the best node'} is ${request.state} (request ${request.id})`;
    found.push(findingOf(requestOpen, null, text, 'pgkeeper events shows its progress'));
  }
  return found;
}
