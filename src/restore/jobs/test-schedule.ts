/** When a restore test is due on a standby, and when the tests are overdue. Pure. */
import { type RestoreTest, silentTestMs } from '../../backup/sql/restore-tests.js';

const maxRetryMs = 6 * 3_600_000;
const maxStepMs = 600_000;

/** The first pause after an interruption, and the time that each standby leaves to the one before it. */
export const stepOf = (everyMs: number): number => Math.min(maxStepMs, everyMs / 10);

export const lastResult = (tests: readonly RestoreTest[]): RestoreTest | undefined =>
  tests.findLast(({ state }) => state === 'passed' || state === 'failed');

export interface Turn {
  /** Oldest first. */
  readonly tests: readonly RestoreTest[];
  readonly standbys: readonly string[];
  readonly node: string;
  readonly everyMs: number;
  /** The end of the newest backup, or 0. */
  readonly backupAt: number;
}

/**
 * The standby that has waited longest goes first. After a failure it is the same node, because the fault may be its
 * own. The others follow step by step, because the first may have no worker.
 */
export function testDueAt({ tests, standbys, node, everyMs, backupAt }: Turn): number {
  const [newest, result] = [tests.at(-1), lastResult(tests)];
  const retryAt = (failed: RestoreTest): number =>
    backupAt > failed.startedAt ? backupAt : failed.changedAt + Math.min(everyMs, maxRetryMs);
  const byResult =
    result === undefined ? 0 : result.state === 'passed' ? result.startedAt + everyMs : retryAt(result);
  // The pause doubles, because it is as long as the tries have lasted so far.
  const triedMs = (newest?.changedAt ?? 0) - Math.max(byResult, tests[0]?.startedAt ?? 0);
  const backoffMs = Math.max(stepOf(everyMs), Math.min(triedMs, everyMs, maxRetryMs));
  const pauseMs =
    newest?.state === 'running' ? silentTestMs : newest?.state === 'interrupted' ? backoffMs : 0;
  const keyOf = (name: string): number =>
    newest?.state === 'failed' && newest.node === name
      ? -1
      : (tests.findLast((one) => one.node === name)?.startedAt ?? 0);
  const place = standbys.toSorted((a, b) => keyOf(a) - keyOf(b) || (a < b ? -1 : 1)).indexOf(node);
  if (place < 0) return Number.POSITIVE_INFINITY;
  return Math.max(byResult, (newest?.changedAt ?? 0) + pauseMs) + place * stepOf(everyMs);
}
