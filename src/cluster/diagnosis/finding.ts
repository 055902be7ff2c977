/** A finding: one fact about the cluster, its severity, its fix, and the commands that show it. */

import type { FailoverEffect } from '../../text/failover-effect.js';

/** A problem prevents or endangers a failover, and fails `check`. A warning does not. */
export type Level = 'ok' | 'warning' | 'problem';

/** The dashboard and the metrics choose for themselves (diagnose.ts). */
export type View = 'status' | 'check' | 'explain';

/** A kind of finding. */
export interface Condition {
  /** Code branches on this, and never on a sentence. Pages and metrics show it, and text/finding-codes.ts explains it. */
  readonly code: string;
  readonly level: Level;
  /** Printed by `check --json` and by the metrics. Never change a released value. */
  readonly topic: string;
  /** forecast/verdict.ts decides from these whether a failover would work. */
  readonly failover: FailoverEffect;
  readonly shownBy: readonly View[];
  /** A warning that only `check` finds, and that can begin in a running cluster. The workers look for it too. */
  readonly isFault?: true;
  /** `check` shows it, although its level is ok. */
  readonly isAdvice?: true;
}

export interface Advice {
  readonly text: string;
  /** The fix. Lines after the first are commands and are never wrapped. */
  readonly fix: string;
}

export interface Finding extends Condition {
  /** The node concerned, or null for the whole cluster. */
  readonly node: string | null;
  /** Tells apart the findings that share a code and a node, as the address of a pool does. */
  readonly subject?: string;
  /** The other voters towards which the node has lost its ability. Default: all nodes. */
  readonly peers?: readonly string[];
  /** The fact, as `check` prints it after the node's name. */
  readonly text: string;
  /** The fact as a sentence that stands alone. */
  readonly sentence: string;
  /** As in `Advice`, or null if no fix is needed. */
  readonly fix: string | null;
}

/** By default, `status` and `check` show the condition. */
export function condition(
  code: string,
  level: Level,
  topic: string,
  failover: FailoverEffect,
  shownBy: readonly View[] = ['status', 'check'],
): Condition {
  return { code, level, topic, failover, shownBy };
}

/** `text` is a whole sentence. */
export function findingOf(
  kind: Condition,
  node: string | null,
  text: string,
  fix: string | null = null,
): Finding {
  return { ...kind, node, text, sentence: text, fix };
}

/** `text` continues the node's name, as "has no running worker" does. `check` can then merge several nodes. */
export function nodeFinding(kind: Condition, node: string, text: string, fix: string | null = null): Finding {
  return { ...kind, node, text, sentence: `${node} ${text}`, fix };
}

/** Advice that only `check` lists, and on which no failover depends. Its topic serves as its code. */
export function about(
  level: Exclude<Level, 'problem'>,
  node: string | null,
  topic: string,
  text: string,
  fix: string | null = null,
): Finding {
  const sentence = node === null ? text : `${node}: ${text}`;
  return { ...condition(topic, level, topic, 'none', ['check']), node, text, sentence, fix };
}

/** The same for one server. */
export function finding(
  level: Exclude<Level, 'problem'>,
  server: { readonly name: string },
  topic: string,
  text: string,
  fix: string | null = null,
): Finding {
  return about(level, server.name, topic, text, fix);
}

/** A warning of `check` that is no mere advice. */
export function faultAbout(node: string | null, topic: string, text: string, fix: string | null): Finding {
  return { ...about('warning', node, topic, text, fix), isFault: true };
}

/** Something to know, which the user may have chosen, or cannot change. */
export function adviceAbout(node: string, topic: string, text: string, fix: string): Finding {
  return { ...about('ok', node, topic, text, fix), isAdvice: true };
}

/** A problem that only `check` lists. Its topic serves as its code. */
export function problemOf(
  failover: FailoverEffect,
  node: string | null,
  topic: string,
  text: string,
  fix: string | null = null,
): Finding {
  return { ...about('warning', node, topic, text, fix), level: 'problem', failover };
}

/** The fix in one line. Only `check` has room for the commands of a longer one. */
export function shortFix({ fix }: Finding): string | null {
  return fix?.includes('\n') ? 'pgkeeper check shows how to fix it' : fix;
}

/** The fact and its fix, as `status` and `explain` print them. */
export function warningText(found: Finding): string {
  const fix = shortFix(found);
  return fix === null ? found.sentence : `${found.sentence}; ${fix}`;
}

/** In the commands' JSON, the fix has the released key `mend`. */
export type WithMendKey<T extends Pick<Finding, 'fix'>> = Omit<T, 'fix'> & { readonly mend: T['fix'] };

export function withMendKey<T extends Pick<Finding, 'fix'>>({ fix, ...rest }: T): WithMendKey<T> {
  return { ...rest, mend: fix };
}
