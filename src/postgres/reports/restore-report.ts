/** What the master's worker knows about whether the backups restore. It travels in the worker report. */

export interface RestoreAlert {
  readonly code: 'archive-gap' | 'backup-damaged' | 'restore-test-failed' | 'restore-test-overdue';
  readonly text: string;
}

export interface TestSummary {
  readonly node: string;
  readonly hasPassed: boolean;
  /** In milliseconds since 1970. */
  readonly endedAt: number;
  readonly durationMs: number;
}

export interface RestoreReport {
  readonly alerts: readonly RestoreAlert[];
  /** The last test that has passed or failed. */
  readonly test: TestSummary | null;
}

/** A test that fails on another node, or for another cause, is news. Times and names of files, which have digits, are not. */
export function alertSubject({ code, text }: RestoreAlert): string {
  if (code !== 'restore-test-failed') return '';
  // A report may cut the text after 90 characters.
  return text.slice(0, 90).replace(/(?<=: .*)\S*\d\S*/g, '');
}
