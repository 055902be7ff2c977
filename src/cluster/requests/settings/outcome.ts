/** The state of each setting on each node, as `pgkeeper set` prints it. Pure. */

import type { SettingRow } from '../../../postgres/registry/cluster-settings.js';
import { tableLines } from '../../../terminal/output.js';
import type { NodeAnswer } from '../node-answers.js';

export type NodeState = 'applied' | 'pending-restart' | 'overridden' | 'refused' | 'waiting' | 'away';

export interface NodeOutcome {
  readonly node: string;
  readonly state: NodeState;
  readonly detail: string | null;
}

/** An element of `settings` in the JSON. Never rename or remove a key. */
export interface SettingOutcome {
  readonly name: string;
  /** Null after a reset. */
  readonly value: string | null;
  readonly set_at: string;
  readonly set_by: string;
  readonly nodes: readonly NodeOutcome[];
}

export const whySilent = 'it may lag in replay, or lack the rights of deploy/grants.sql';

function stateOn({ name, setAt }: SettingRow, { away, report, poll }: NodeAnswer): Omit<NodeOutcome, 'node'> {
  if (report?.applied[name] === setAt) {
    const place = report.overridden[name];
    if (place !== undefined)
      return {
        state: 'overridden',
        detail: `${place} overrides ${name}; to replace that value, set it again`,
      };
    const isPending = poll?.pendingRestart?.includes(name) === true;
    return { state: isPending ? 'pending-restart' : 'applied', detail: null };
  }
  if (away !== null) return { state: 'away', detail: `${away}; it applies what it lacks when it is back` };
  if (report !== null && report.problems.length > 0)
    return { state: 'refused', detail: report.problems.join('; ') };
  return { state: 'waiting', detail: `its worker has not applied the change yet; ${whySilent}` };
}

export function outcomesOf(
  rows: readonly SettingRow[],
  nodes: readonly NodeAnswer[],
): readonly SettingOutcome[] {
  return rows.map((row) => ({
    name: row.name,
    value: row.value,
    set_at: row.setAt,
    set_by: row.setBy,
    nodes: nodes.map((node) => ({ node: node.name, ...stateOn(row, node) })),
  }));
}

export function nodesIn(
  outcomes: readonly SettingOutcome[],
  ...states: readonly NodeState[]
): readonly string[] {
  const found = outcomes.flatMap(({ nodes }) => nodes.filter(({ state }) => states.includes(state)));
  return [...new Set(found.map(({ node }) => node))];
}

export function outcomeLines(outcomes: readonly SettingOutcome[]): readonly string[] {
  const names = outcomes[0]?.nodes.map(({ node }) => node) ?? [];
  const rows = outcomes.map(({ name, value, nodes }) => [
    name,
    value === null ? '(reset)' : value || "''",
    ...nodes.map(({ state }) => (state === 'pending-restart' ? 'needs restart' : state)),
  ]);
  const details = outcomes.flatMap(({ nodes }) =>
    nodes.flatMap(({ node, detail }) => (detail === null ? [] : [`! ${node}: ${detail}`])),
  );
  const pending = nodesIn(outcomes, 'pending-restart');
  return [
    ...tableLines(['SETTING', 'VALUE', ...names], rows),
    ...new Set(details),
    ...(pending.length === 0
      ? []
      : [`! a restart of ${pending.join(', ')} is needed: pgkeeper restart --pending`]),
  ];
}
