/** `pgkeeper restart`: shows the plan, runs its steps in order, and reports what was done and what is left. */

import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { carryOut, describe, type Outcome } from '../../../cluster/requests/restart/carry-out.js';
import { type Plan, planRestart } from '../../../cluster/requests/restart/plan.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';

export interface RestartOptions extends ConnectionOptions {
  readonly pending?: boolean;
  readonly inPlace?: boolean;
  readonly switchover?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

export async function runRestart(node: string | undefined, options: RestartOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const selection = {
    node: node ?? null,
    onlyPending: options.pending === true,
    inPlace: options.inPlace === true,
    acceptDataLoss: options.switchover === true,
  };
  const plan = await onMaster(conninfoOf(options), (session) => planRestart(session, selection));
  const isJson = options.json === true;
  for (const { node, why } of plan.skipped) printStderr(`skipping ${node}: ${why}`);
  for (const warning of plan.warnings) printStderr(`warning: ${warning}`);
  if (options.dryRun !== true && plan.steps.length > 0) {
    const { master, warnings } = await carryOut(plan, conninfoOf(options), timeoutMs, (failed) => {
      if (isJson) printJson(reportOf(plan, failed));
    });
    const done = plan.steps.length;
    if (isJson) printJson(reportOf({ ...plan, warnings }, { state: 'done', done, master, reason: null }));
    else print(`restarted ${counted(done, 'node')}; the master is ${master}`);
    return exitCodes.done;
  }
  const state = options.dryRun === true ? 'planned' : 'done';
  if (isJson) printJson(reportOf(plan, { state, done: 0, master: plan.master, reason: null }));
  else if (plan.steps.length === 0) print('nothing to restart');
  else for (const [i, step] of plan.steps.entries()) print(`${i + 1}. ${describe(plan, step)}`);
  return exitCodes.done;
}

function reportOf(plan: Plan, { state, done, master, reason }: Outcome): object {
  const stateOf = (i: number) =>
    i < done ? 'done' : i === done && state === 'failed' ? 'failed' : 'planned';
  const steps = plan.steps.map((step, i) => ({
    ...step,
    pending_restart: plan.configurations.get(step.node)?.pending ?? [],
    program_replaced: plan.replaced.includes(step.node),
    state: stateOf(i),
  }));
  return { state, reason, master, steps, skipped: plan.skipped, warnings: plan.warnings };
}
