/** The state of the shared rules on each node, as `pgkeeper hba` prints it. Pure. */

import { tableLines } from '../../../terminal/output.js';
import type { NodeAnswer } from '../node-answers.js';

/** An element of `nodes` in the JSON. Never rename or remove a key. */
export interface HbaOutcome {
  readonly node: string;
  /** Only a dry run has `accepted`. */
  readonly state: 'applied' | 'accepted' | 'overridden' | 'refused' | 'waiting' | 'away';
  readonly detail: string | null;
}

export const whySilent = 'it may lag in replay, or lack the rights of deploy/grants.sql';

export function outcomeOn({ name: node, away, hbaReport }: NodeAnswer, setAt: string): HbaOutcome {
  if (hbaReport?.applied === setAt) {
    if (hbaReport.overriddenBy === null) return { node, state: 'applied', detail: null };
    const detail = `${hbaReport.overriddenBy} stands above the shared rules, and wins; give the rules again to put them first`;
    return { node, state: 'overridden', detail };
  }
  if (away !== null)
    return { node, state: 'away', detail: `${away}; it keeps its former rules until it is back` };
  if (hbaReport && hbaReport.problems.length > 0)
    return { node, state: 'refused', detail: hbaReport.problems.join('; ') };
  return { node, state: 'waiting', detail: `its worker has not applied the rules yet; ${whySilent}` };
}

export function dryOutcomeOn({ name: node, away }: NodeAnswer): HbaOutcome {
  return away === null
    ? { node, state: 'accepted', detail: null }
    : { node, state: 'away', detail: `${away}, and has not checked the rules` };
}

export function outcomeLines(outcomes: readonly HbaOutcome[]): readonly string[] {
  return [
    ...tableLines(
      ['NODE', 'SHARED RULES'],
      outcomes.map(({ node, state }) => [node, state]),
    ),
    ...outcomes.flatMap(({ node, detail }) => (detail === null ? [] : [`! ${node}: ${detail}`])),
  ];
}
