/** Turns the arguments of `pgkeeper set` into changes, and refuses what no server needs to be asked about. */

import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { canonicalName, changeProblems, sizeProblem } from '../../../settings/cluster/names.js';
import { exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { refusal } from '../../../terminal/refusals.js';

export function parseChanges(assignments: readonly string[], resets: readonly string[]): Changes {
  const changes = new Map<string, string | null>();
  const add = (given: string, value: string | null) => {
    const name = canonicalName(given);
    if (changes.has(name)) throw wrongUsage(`${name} is given twice`);
    const tooLong = sizeProblem(name, value ?? '');
    if (tooLong !== null) throw wrongUsage(tooLong);
    changes.set(name, value);
  };
  for (const assignment of assignments) {
    const at = assignment.indexOf('=');
    if (at < 1)
      throw wrongUsage(`"${assignment}" is not of the form NAME=VALUE`, [
        "Put no space around =, and quote a value that has spaces: archive_command='cp %p /archive/%f'",
      ]);
    add(assignment.slice(0, at), unquoted(assignment.slice(at + 1)));
  }
  for (const name of resets) add(name, null);
  const all = Object.fromEntries(changes);
  const problems = changeProblems(all);
  if (problems.length > 0) throw refusal(exitCodes.usage, problems);
  return all;
}

/** A value may be copied from postgresql.conf together with its quotes. */
function unquoted(value: string): string {
  return /^'((?:[^']|'')*)'$/.exec(value)?.[1]?.replaceAll("''", "'") ?? value;
}
