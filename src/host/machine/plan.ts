/** The steps of `init`, `join` and `uninstall`. Each is printed once: in a plan, or when it runs. */

import type { Account } from '../../process/accounts.js';
import { actingAs } from '../../process/change-user.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { wrapped } from '../../terminal/wrapped.js';
import { messageOf } from '../../text/error-text.js';

/** A step must be safe to repeat, because an interrupted command is finished by running it again. */
export interface Step {
  readonly text: string;
  /** Printed instead of a `text` with a long list: a heading, and the lines below it. */
  readonly lines?: readonly string[];
  readonly run: () => void | Promise<void>;
  /** The step changes no file of the server, so it can run before another manager stops. */
  readonly isPreparatory?: boolean;
  /** After this step, the registry and its events are gone. */
  readonly removesRegistry?: boolean;
}

const listed = new WeakSet<Step>();

/** A terminal gets wrapped lines. In a log, a sentence stays in one line, so that it can be searched for. */
function stepText(label: string, { text, lines = [text] }: Step): string {
  if (isSupervised()) return label + text;
  const indent = ' '.repeat(label.length);
  const width = process.stderr.columns || Number.POSITIVE_INFINITY;
  return label + lines.map((line) => wrapped(line, indent, width)).join(`\n${indent}  `);
}

/** Lays out a list of names for `lines`. */
export function listLines(names: readonly string[]): readonly string[] {
  return wrapped(names.join(', '), '', 70).split('\n');
}

/** Give it the steps only for a dry run, or before a question. */
export function showPlan(title: string, steps: readonly Step[], notes: readonly string[] = []): void {
  if (!isSupervised())
    printStderr([title, ...steps.map((step, i) => stepText(`  ${i + 1}. `, step))].join('\n'));
  if (!isSupervised()) for (const step of steps) listed.add(step);
  for (const note of notes) printStderr(`note: ${note}`);
}

const againHint = 'Fix the cause and run the same command again. It continues from here.';

/** Root runs them with the rights of the server's user. A step that needs root's own says so with asRoot. */
export function runStepsAs(owner: Account, steps: readonly Step[]): Promise<void> {
  return actingAs(owner, () => runSteps(steps));
}

export async function runSteps(steps: readonly Step[]): Promise<void> {
  for (const [i, step] of steps.entries()) {
    const label = `[${i + 1}/${steps.length}] `;
    printStderr(listed.has(step) ? `${label}running` : stepText(label, step));
    try {
      await step.run();
    } catch (error) {
      const failure = error instanceof CommandFailure ? error : null;
      throw new CommandFailure(
        failure?.exitCode ?? exitCodes.failed,
        `step ${i + 1} failed: ${messageOf(error)}`,
        [...(failure?.hints ?? []), ...(isSupervised() ? [] : [againHint])],
        failure?.failureCode,
      );
    }
  }
}

export const dryRunEnd = 'dry run: nothing was changed';
