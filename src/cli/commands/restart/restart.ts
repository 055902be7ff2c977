/** `pgkeeper restart`: shows the plan, runs its steps in order, and reports what was done and what is left. */

import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { masterProblem, observationOf } from '../../../cluster/diagnosis/moves/readiness.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { pollPools } from '../../../cluster/polls/pool-poll.js';
import { readConfiguration } from '../../../cluster/requests/pending-configuration.js';
import { verifyPools } from '../../../cluster/requests/verify-pools.js';
import { askYesNo } from '../../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import type { Step } from './order.js';
import { overflowProblem } from './overflow.js';
import { type Plan, planRestart } from './plan.js';
import { StepRun } from './steps.js';

export interface RestartOptions extends ConnectionOptions {
  readonly pending?: boolean;
  readonly inPlace?: boolean;
  readonly switchover?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

interface Outcome {
  readonly state: 'planned' | 'done' | 'failed';
  /** The number of finished steps. */
  readonly done: number;
  readonly master: string | null;
  readonly reason: string | null;
}

export async function runRestart(node: string | undefined, options: RestartOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const selection = {
    node: node ?? null,
    onlyPending: options.pending === true,
    inPlace: options.inPlace === true,
  };
  const plan = await onMaster(conninfoOf(options), (session) => planRestart(session, selection));
  const isJson = options.json === true;
  for (const { node, why } of plan.skipped) printStderr(`skipping ${node}: ${why}`);
  for (const warning of plan.warnings) printStderr(`warning: ${warning}`);
  if (await prefersInPlace(plan, options)) {
    plan.nodes.end();
    return runRestart(node, { ...options, inPlace: true });
  }
  if (options.dryRun !== true && plan.steps.length > 0)
    return carryOut(plan, conninfoOf(options), timeoutMs, isJson);
  const state = options.dryRun === true ? 'planned' : 'done';
  if (isJson) printJson(reportOf(plan, { state, done: 0, master: plan.master, reason: null }));
  else if (plan.steps.length === 0) print('nothing to restart');
  else for (const [i, step] of plan.steps.entries()) print(`${i + 1}. ${describe(plan, step)}`);
  return exitCodes.done;
}

/** Offers a restart in place if the switchover would lose data. Asks only a person: a script goes on. */
async function prefersInPlace({ losesData, master }: Plan, options: RestartOptions): Promise<boolean> {
  if (!losesData || options.switchover === true) return false;
  printStderr(
    `With --in-place, ${master} stays master and keeps that. There are no writes during its restart, and a standby takes over if it is down for longer than the failover timeout.`,
  );
  const isWatched = process.stdout.isTTY && process.stderr.isTTY && options.json !== true;
  return (
    isWatched && options.dryRun !== true && askYesNo(`Restart ${master} in place, without a switchover?`)
  );
}

async function carryOut(plan: Plan, conninfo: string, timeoutMs: number, isJson: boolean): Promise<ExitCode> {
  const { steps, nodes } = plan;
  let { master } = plan;
  let done = 0;
  const interrupted = () => {
    printStderr(
      ['', 'interrupted; a worker finishes a step that it has begun', ...progressOf(plan, done)].join('\n'),
    );
    process.kill(process.pid, 'SIGINT');
  };
  process.once('SIGINT', interrupted);
  try {
    for (const step of steps) {
      printStderr(`[${done + 1}/${steps.length}] ${describe(plan, step)}`);
      const started = performance.now();
      const afterMaster = steps.slice(0, done).some(({ action }) => action === 'restart-master');
      master = await new StepRun(nodes, master, step, timeoutMs).run(afterMaster);
      done += 1;
      printStderr(`  ${step.node} is back after ${((performance.now() - started) / 1000).toFixed(1)} s`);
    }
  } catch (error) {
    throw await failureOf(plan, done, error, isJson);
  } finally {
    process.off('SIGINT', interrupted);
    nodes.end();
  }
  await warnOfPending(plan);
  const pools = master === plan.master ? [] : await pollPools(conninfo).catch(() => []);
  const warnings = [...plan.warnings, ...(await verifyPools(pools, conninfo, master))];
  if (isJson) printJson(reportOf({ ...plan, warnings }, { state: 'done', done, master, reason: null }));
  else print(`restarted ${counted(done, 'node')}; the master is ${master}`);
  return exitCodes.done;
}

async function failureOf(plan: Plan, done: number, error: unknown, isJson: boolean): Promise<CommandFailure> {
  const failure =
    error instanceof CommandFailure ? error : new CommandFailure(exitCodes.failed, maskedMessageOf(error));
  const { cluster } = await plan.nodes.poll();
  const master = cluster?.registry.master ?? null;
  const problem = cluster === null || master === null ? 'no node answers' : masterProblem(cluster, master);
  const node = plan.steps[done]?.node ?? null;
  const isDown = cluster === null || observationOf(cluster, node) === null;
  const overflow =
    isDown && cluster !== null ? await overflowProblem(plan.nodes, cluster).catch(() => null) : null;
  if (isJson) printJson(reportOf(plan, { state: 'failed', done, master, reason: failure.message }));
  return new CommandFailure(failure.exitCode, failure.message, [
    ...failure.hints,
    ...progressOf(plan, done),
    problem === null ? `${master} is master and accepts writes.` : `Check pgkeeper status now: ${problem}.`,
    ...(overflow === null ? [] : [`${node} may be running, but ${overflow}.`]),
    ...(isDown && overflow === null
      ? [`${node} is down. If it stays down, read its logs, fix the cause and start it on its host.`]
      : []),
    'To continue, run pgkeeper restart --pending, or pgkeeper restart NODE for each node that is left.',
  ]);
}

function progressOf({ steps }: Plan, done: number): readonly string[] {
  const names = (some: readonly Step[]) => some.map(({ node }) => node).join(', ') || 'none';
  return [`Restarted: ${names(steps.slice(0, done))}. Left: ${names(steps.slice(done))}.`];
}

/** The configuration may have changed again since the restart of a node. */
async function warnOfPending({ steps, nodes }: Plan): Promise<void> {
  for (const { node } of steps) {
    const { pending = [] } = (await nodes.on(node, readConfiguration).catch(() => null)) ?? {};
    if (pending.length > 0) printStderr(`warning: ${node} still needs a restart for ${pending.join(', ')}`);
  }
}

function describe({ configurations, replaced }: Plan, step: Step): string {
  const program = replaced.includes(step.node) ? ['its new program'] : [];
  const pending = [...program, ...(configurations.get(step.node)?.pending ?? [])];
  const node = pending.length === 0 ? step.node : `${step.node} (for ${pending.join(', ')})`;
  switch (step.action) {
    case 'restart-standby':
      return `restart the standby ${node}`;
    case 'switchover':
      return `switch over to ${step.target}, and restart ${node} as a standby`;
    case 'restart-master':
      return `restart the master ${node} in place, with no writes meanwhile: ${step.why}`;
  }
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
