/** A finding of `pgkeeper check`: a fact, its severity and its fix. */

/** A problem prevents or endangers a failover. A warning does not fail the check. */
export type Level = 'ok' | 'warning' | 'problem';

export interface Finding {
  readonly level: Level;
  /** The node concerned, or null for the whole cluster. */
  readonly node: string | null;
  readonly topic: string;
  readonly text: string;
  /** The fix, or null if none is needed. Lines after the first are commands and are never wrapped. */
  readonly mend: string | null;
}

export function about(
  level: Level,
  node: string | null,
  topic: string,
  text: string,
  mend: string | null = null,
): Finding {
  return { level, node, topic, text, mend };
}

/** A finding about one server. */
export function finding(
  level: Level,
  server: { readonly name: string },
  topic: string,
  text: string,
  mend: string | null = null,
): Finding {
  return about(level, server.name, topic, text, mend);
}
