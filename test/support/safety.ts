/**
 * Assertions of what pgkeeper must never allow: a lost acknowledged row, or two servers that acknowledge
 * commits. The test runner (scripts/tests/rounds.mjs) does not retry a file that fails with a SafetyViolation.
 */

export class SafetyViolation extends Error {
  override readonly name = 'SafetyViolation';
  /** The runner gets a copy of the error from another process. The copy keeps properties, not the class. */
  readonly code = 'PGKEEPER_SAFETY_VIOLATION';
}

export function assertSafe(isSafe: boolean, violation: string): asserts isSafe {
  if (!isSafe) throw new SafetyViolation(violation);
}

/** `lost`: the ids of acknowledged rows that `server` does not have. */
export function assertNoneLost(lost: readonly number[], server: string): void {
  const some = lost.slice(0, 20).join(' ');
  assertSafe(lost.length === 0, `${lost.length} acknowledged rows are missing on ${server}: ${some}`);
}

type RowId = number | string | { readonly id?: unknown };

/** Every acknowledged row must be among the `present` ones. Read those after the last acknowledgement. */
export function assertRowsPresent(
  acknowledged: readonly RowId[],
  present: readonly RowId[],
  server: string,
): void {
  const idOf = (row: RowId): number =>
    typeof row === 'object' ? Number(row.id) : Number.parseInt(String(row), 10);
  const ids = new Set(present.map(idOf).filter(Number.isInteger));
  assertNoneLost(
    acknowledged.map(idOf).filter((id) => !ids.has(id)),
    server,
  );
}

/** `rows`: what a server acknowledged at a time when it was not the master. */
export function assertNoneAcknowledged(rows: readonly { readonly server: string }[]): void {
  assertSafe(rows.length === 0, `${rows[0]?.server} acknowledged ${rows.length} rows and was not the master`);
}

export function assertNoOverlap(overlapMs: number): void {
  assertSafe(overlapMs === 0, `two servers acknowledged commits at the same time, for ${overlapMs} ms`);
}

/** Adds logs to a failure. The original error stays as the cause, where the runner finds a SafetyViolation. */
export function withLogs(error: unknown, logs: string): Error {
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return new Error(`${text}\n${logs}`, { cause: error });
}
