/** Runs the steps of a planned restart in order. After a failure, it says what was done and what is left. */

import { CommandFailure, exitCodes } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import { masterProblem, observationOf } from '../../diagnosis/moves/readiness.js';
import { pollPools } from '../../polls/pool-poll.js';
import { readConfiguration } from '../pending-configuration.js';
import { verifyPools } from '../verify-pools.js';
import type { Step } from './order.js';
import { overflowProblem } from './overflow.js';
import type { Plan } from './plan.js';
import { StepRun } from './steps.js';

export interface Outcome {
  readonly state: 'planned' | 'done' | 'failed';
  /** The number of finished steps. */
  readonly done: number;
  readonly master: string | null;
  readonly reason: string | null;
}

type OnFailure = (outcome: Outcome) => void;

/** `onFailure` learns how far the restart has got, before the failure is thrown. */
export async function carryOut(
  plan: Plan,
  conninfo: string,
  timeoutMs: number,
  onFailure?: OnFailure,
): Promise<Pick<Plan, 'master' | 'warnings'>> {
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
      master = await new StepRun(plan, master, step, timeoutMs).run(afterMaster);
      done += 1;
      printStderr(`  ${step.node} is back after ${((performance.now() - started) / 1000).toFixed(1)} s`);
    }
  } catch (error) {
    throw await failureOf(plan, done, error, onFailure);
  } finally {
    process.off('SIGINT', interrupted);
    nodes.end();
  }
  await warnOfPending(plan);
  const pools = master === plan.master ? [] : await pollPools(conninfo).catch(() => []);
  const warnings = [...plan.warnings, ...(await verifyPools(pools, conninfo, master))];
  return { master, warnings };
}

async function failureOf(
  plan: Plan,
  done: number,
  error: unknown,
  onFailure?: OnFailure,
): Promise<CommandFailure> {
  const failure =
    error instanceof CommandFailure ? error : new CommandFailure(exitCodes.failed, maskedMessageOf(error));
  const { cluster } = await plan.nodes.poll();
  const master = cluster?.registry.master ?? null;
  const problem = cluster === null || master === null ? 'no node answers' : masterProblem(cluster, master);
  const node = plan.steps[done]?.node ?? null;
  const isDown = cluster === null || observationOf(cluster, node) === null;
  const overflow =
    isDown && cluster !== null ? await overflowProblem(plan.nodes, cluster).catch(() => null) : null;
  onFailure?.({ state: 'failed', done, master, reason: failure.message });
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

export function describe({ configurations, replaced }: Plan, step: Step): string {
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
