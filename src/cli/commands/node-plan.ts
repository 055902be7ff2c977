/**
 * `pgkeeper maintenance` and `pgkeeper priority`: thin wrappers around set_maintenance and set_priority.
 * `maintenance NODE on` also warns if the master lacks votes that it may need while that node is down.
 */

import { callSqlFunction } from '../../cluster/connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import type { Session } from '../../cluster/connection/session.js';
import { missingVotes } from '../../cluster/diagnosis/moves/readiness.js';
import { pollCluster } from '../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';

export interface NodePlanOptions extends ConnectionOptions {
  readonly json?: boolean;
}

export interface MaintenanceOptions extends NodePlanOptions {
  readonly acceptNoCandidate?: boolean;
}

export async function runMaintenance(
  node: string,
  wanted: string,
  options: MaintenanceOptions,
): Promise<ExitCode> {
  if (wanted !== 'on' && wanted !== 'off')
    throw wrongUsage(`maintenance must be "on" or "off", not "${wanted}"`);
  const values = [node, wanted === 'on', options.acceptNoCandidate === true];
  const warnings: string[] = [];
  const changed = await onMaster(conninfoOf(options), async (session) => {
    session.client.on('notice', ({ message }) => warnings.push(message ?? ''));
    const done = await callSqlFunction(
      session.client,
      'select pgkeeper.set_maintenance($1, $2, $3) as done',
      values,
    );
    const ofVotes = wanted === 'on' ? await votesWarning(session, node) : null;
    if (ofVotes !== null) warnings.unshift(ofVotes);
    return done;
  });
  if (options.json === true) printJson({ node, maintenance: wanted === 'on', changed, warnings });
  const what =
    wanted === 'on'
      ? 'is in maintenance: it will not be promoted, and its worker leaves its server alone'
      : 'is not in maintenance';
  printStderr(`${node} ${what}${changed ? '' : ', as before'}`);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  return exitCodes.done;
}

/** Maintenance is already on at this point, so a failed poll does not fail the command. */
async function votesWarning(session: Session, node: string): Promise<string | null> {
  const cluster = await pollCluster(session).catch(() => null);
  return cluster === null ? null : missingVotes(cluster, node);
}

export async function runPriority(node: string, wanted: string, options: NodePlanOptions): Promise<ExitCode> {
  if (!/^(\d{1,7}|default)$/.test(wanted))
    throw wrongUsage(`the priority must be a whole number, 0 or more, or "default", not "${wanted}"`);
  const priority = wanted === 'default' ? null : Number(wanted);
  const warnings: string[] = [];
  const changed = await onMaster(conninfoOf(options), (session) => {
    session.client.on('notice', ({ message }) => warnings.push(message ?? ''));
    return callSqlFunction(session.client, 'select pgkeeper.set_priority($1, $2) as done', [node, priority]);
  });
  if (options.json === true) printJson({ node, priority, changed, warnings });
  const text = priority === null ? 'taken from its settings' : String(priority);
  printStderr(`priority of ${node} is ${text}${changed ? '' : ', as before'}`);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  return exitCodes.done;
}
