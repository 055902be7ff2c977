/** What the workers' periodic checks have found, and an event_command that fails. Pure. */

import type { FailedCheck } from '../../../postgres/reports/worker-report.js';
import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
import { about, condition, type Finding, findingOf, nodeFinding } from '../finding.js';

export const failedCheckCode = 'failed-check';
export const eventCommandFails = condition('event-command-fails', 'warning', 'event_command', 'none');

function reportsOf(cluster: ClusterPoll) {
  return [...cluster.nodes, ...(cluster.replicas ?? [])].flatMap((node) => {
    const report = answered(node)?.logins;
    return report === undefined ? [] : [{ name: node.voter.name, report }];
  });
}

/** `check` is left out, because it makes these checks afresh. */
export function failedCheckFindings(cluster: ClusterPoll): readonly Finding[] {
  return reportsOf(cluster).flatMap(({ name, report: { failedChecks = [], eventCommandError } }) => [
    ...failedChecks.map(({ node, topic, text, fix }) => ({
      ...findingOf(condition(failedCheckCode, 'warning', topic, 'none', ['status']), node, text, fix),
      sentence: node === null || text.startsWith(`${node} `) ? text : `${node}: ${text}`,
    })),
    ...(eventCommandError === undefined
      ? []
      : [
          nodeFinding(
            eventCommandFails,
            name,
            `may be unable to send you alerts, because its last attempt failed: ${eventCommandError}`,
            "its worker's log has the output: correct event_command or what it calls, and run pgkeeper test-page",
          ),
        ]),
  ]);
}

/** For `check`: what the workers' jobs have found, and their checks on the hosts that it cannot see. `isRepeated` leaves out more. */
export function otherHostFindings(
  cluster: ClusterPoll,
  isRepeated: (check: FailedCheck) => boolean,
): readonly Finding[] {
  return reportsOf(cluster)
    .flatMap(({ report }) => report.failedChecks ?? [])
    .filter((one) => one.isOfJob === true || (one.isOfHost && !isRepeated(one)))
    .map(({ node, topic, text, fix }) => about('warning', node, topic, text, `on that host: ${fix}`));
}
