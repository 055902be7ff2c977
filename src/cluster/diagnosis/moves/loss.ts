/** A loss: one thing that would not survive a change of master. losses.ts collects them. */

import type { Advice, Finding } from '../finding.js';
import { condition, findingOf } from '../finding.js';

export interface LossKind {
  readonly code: string;
  readonly topic: string;
  /** passing: the loss can be avoided by waiting. curable: it can be repaired after the move. final: it cannot. */
  readonly outlook: 'passing' | 'curable' | 'final';
  /** A handover prefers a node without a loss that it shuns, and then the one with the fewest that it avoids. */
  readonly handover: 'shuns' | 'avoids' | 'ignores';
  /** Rows or a slot would be gone, so a switchover needs --accept-data-loss. */
  readonly needsConsent?: true;
  /** How long a switchover waits for a passing loss. */
  readonly waitMs?: number;
  /** `check` does not list the loss: it has a finding of its own for the cause, or nothing is wrong. */
  readonly hasOwnCheck?: true;
  /** As in `Condition`. */
  readonly isFault?: true;
}

export interface Loss extends Finding, LossKind {}

/** `node` is null if the loss is the same at every target. */
export function lossOf(kind: LossKind, node: string | null, { text, fix }: Advice): Loss {
  return {
    ...findingOf(condition(kind.code, 'warning', kind.topic, 'none', ['explain']), node, text, fix),
    ...kind,
  };
}

const maxShown = 5;

/** `count` is the number of all items, if `items` has only the first ones. */
export function formatFirstItems(items: readonly string[], count = items.length): string {
  const shown = items.slice(0, maxShown);
  return shown.join(', ') + (count > shown.length ? ` and ${count - shown.length} more` : '');
}
