/** The confirmation prompt of a command that cannot be undone. */

import { createInterface } from 'node:readline/promises';
import { CommandFailure, exitCodes, wrongUsage } from './exit-codes.js';

export function refuseWithoutTerminal(): void {
  if (!process.stdin.isTTY)
    throw wrongUsage('there is no terminal to confirm on', ['Pass --yes to skip the confirmation.']);
}

/** Makes the operator type the node's name, so that an accidental key press cannot lose data. */
export async function confirm(node: string): Promise<void> {
  refuseWithoutTerminal();
  const question = createInterface({ input: process.stdin, output: process.stderr });
  const typed = await question.question(`Type ${node} to continue: `);
  question.close();
  if (typed.trim() !== node) throw new CommandFailure(exitCodes.failed, 'not confirmed; nothing was done');
}

/** Asks for a yes or no. Without a terminal, the answer is no. */
export async function askYesNo(text: string): Promise<boolean> {
  if (!process.stdin.isTTY) return false;
  const question = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await question.question(`${text} [y/N] `);
  question.close();
  return /^y(es)?$/i.test(answer.trim());
}
