/** The diagnosis that this worker has stored. It needs no poll. */
import type { Scrape } from './scrape.js';

export interface FindingFigures {
  readonly isCurrent: boolean;
  readonly canFailOver: boolean | null;
  /** They stand while the diagnosis is unknown. */
  readonly findings: readonly {
    readonly severity: string;
    readonly code: string;
    readonly topic: string;
    readonly node: string | null;
    readonly isLasting: boolean;
    readonly isExpected?: boolean;
  }[];
}

/** The cluster no longer knows that node, so only its own worker can report it. */
export function figuresOfRemoved(node: string): FindingFigures {
  const removed = { severity: 'problem', code: 'removed', topic: 'registry', node, isLasting: true };
  return { isCurrent: false, canFailOver: null, findings: [removed] };
}

export function addDiagnosisMetrics(
  scrape: Scrape,
  { isCurrent, canFailOver, findings }: FindingFigures,
): void {
  scrape.gauge('diagnosis_ok', 'Whether this worker has a current diagnosis of the cluster.', isCurrent);
  scrape.gauge(
    'can_fail_over',
    'Whether a failover would work now. Missing if that is unknown.',
    canFailOver,
  );
  scrape.gauge(
    'finding',
    'A problem or warning of the cluster. `subject` is the node concerned, or empty. `lasting` says that it is worth a page.',
    findings.map(({ severity: level, code, topic, node, isLasting }) => [
      { level, code, topic, subject: node ?? '', lasting: String(isLasting) },
      1,
    ]),
  );
  scrape.gauge(
    'expected_finding',
    'A finding that planned work explains, for up to an hour. Missing without a current diagnosis.',
    findings
      .filter(({ isExpected }) => isCurrent && isExpected)
      .map(({ code, node }) => [{ code, subject: node ?? '' }, 1]),
  );
}
