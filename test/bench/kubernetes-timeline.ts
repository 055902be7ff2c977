/** Where the time of a failover goes, from the workers' lines in the logs of a release's pods. */
import type { Release } from '../support/kubernetes-release.js';

export interface Decision {
  /** Since the old master's last row. */
  readonly afterMs: number;
  readonly node: string;
  readonly text: string;
  readonly reason: string;
}

export interface Step {
  readonly name: string;
  readonly ms: number;
}

/** A decision with log_format = text. */
const decisionLine = /^(\S+Z) [A-Z]+ +(\S+): (.*) \[([a-z-]+)\]$/gm;

/** Each step, with the reason code that ends it in the new master's log. */
const stepEnds = {
  detection: 'election-started',
  election: 'promoting',
  promotion: 'promoted',
} as const;

/** The decisions of all workers between two times of the wall clock, in order. */
export async function decisionsBetween(db: Release, from: number, to: number): Promise<Decision[]> {
  const since = `--since-time=${new Date(from).toISOString()}`;
  const logs = await Promise.all([0, 1, 2].map((ordinal) => db.kubectl('logs', db.node(ordinal), since)));
  return [...logs.join('\n').matchAll(decisionLine)]
    .map(([, at = '', node = '', text = '', reason = '']) => ({
      afterMs: Date.parse(at) - from,
      node,
      text,
      reason,
    }))
    .filter(({ afterMs }) => afterMs >= 0 && afterMs <= to - from)
    .sort((a, b) => a.afterMs - b.afterMs);
}

/** The steps add up to `totalMs`. There are none if the log lacks the end of one. */
export function stepsOf(decisions: readonly Decision[], master: string, totalMs: number): Step[] {
  const steps: Step[] = [];
  let startMs = 0;
  for (const [name, code] of Object.entries(stepEnds)) {
    const end = decisions.find(({ node, reason }) => node === master && reason === code);
    if (end === undefined) {
      console.log(`This run is not split into steps, because ${master} has not logged ${code}.`);
      return [];
    }
    steps.push({ name, ms: end.afterMs - startMs });
    startMs = end.afterMs;
  }
  return [...steps, { name: 'from the promotion to the first row', ms: totalMs - startMs }];
}
