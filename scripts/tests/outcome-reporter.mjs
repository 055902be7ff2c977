// A reporter for node:test. It writes one JSON line for each test: { name, outcome, reason, isUnsafe }.
// A test with the option `todo` is marked to fail. Its failure has the outcome 'known', unless it is a safety violation.

/** Whether the error is, or was caused by, a SafetyViolation of test/support/safety.ts. */
function isSafetyViolation(error) {
  if (typeof error !== 'object' || error === null) return false;
  return error.code === 'PGKEEPER_SAFETY_VIOLATION' || isSafetyViolation(error.cause);
}

/** Returns null for an event that does not count. */
function outcomeOf({ type, data }) {
  if (type === 'test:pass') {
    const { name, skip = false, details } = data;
    if (skip !== false) return { name, outcome: 'skipped', reason: skip === true ? '' : skip };
    return details.type === 'suite' ? null : { name, outcome: 'passed' };
  }
  if (type !== 'test:fail') return null;
  const { error } = data.details;
  // Do not count a suite that failed only through its tests. Any other failure, such as in a hook, counts.
  if (error?.failureType === 'subtestsFailed') return null;
  const reason = String(error?.cause?.message ?? error?.message ?? error);
  const isUnsafe = isSafetyViolation(error);
  if (data.todo && !isUnsafe) return { name: data.name, outcome: 'known', reason: data.todo };
  return { name: data.name, outcome: 'failed', reason, isUnsafe };
}

// biome-ignore lint/style/noDefaultExport: node:test loads a reporter's default export.
export default async function* report(events) {
  for await (const event of events) {
    const outcome = outcomeOf(event);
    if (outcome !== null) yield `${JSON.stringify(outcome)}\n`;
  }
}
