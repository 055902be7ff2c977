// Counts the results of a run, and prints its summary.

export const total = { passed: 0, failed: 0, skipped: 0, known: 0 };
/** The duration of each run of a file, as { job, seconds, cpuSeconds, isComplete }. */
export const durations = [];
/** The names of the tests that failed, and the titles of the files that failed outside a test. */
export const failedTests = [];
/** The tests that failed and are marked to, as { name, reason }. */
export const knownFailures = [];
/** Failures are printed again at the end, because the first report may be thousands of lines earlier. */
const failures = [];
const firstFailures = [];
const skips = [];
const passListeners = [];
/** The files that passed only on their second try, as { title, tests }. */
export const secondTries = [];
let acceptsSecondTry = true;

/** From now on, a file that passes only on its second try counts as failed. */
export function refuseSecondTries() {
  acceptsSecondTry = false;
}

/** Calls `listener` with each job that has run without a failure. */
export const onPass = (listener) => passListeners.push(listener);

/** The start of an error message states the failure. The logs of servers and workers follow. */
function describeFailure(title, { name, reason, isUnsafe }) {
  const lines = reason.split('\n').filter((line) => line.trim() !== '');
  return [
    `  ${title}: ${name}${isUnsafe ? ' (SAFETY VIOLATION)' : ''}`,
    ...lines.slice(0, 85).map((line) => `      ${line.trim().slice(0, 300)}`),
  ].join('\n');
}

/** Counts the last run of a file. `failedAtFirst` has the failures of its first run, if it needed two. */
export function record(job, { outcomes, seconds, cpuSeconds }, failedAtFirst = []) {
  const has = (wanted) => outcomes.some(({ outcome }) => outcome === wanted);
  const isComplete = !has('failed') && (has('passed') || !has('skipped'));
  durations.push({ job, seconds, cpuSeconds, isComplete });
  const isSecondTry = !has('failed') && failedAtFirst.length > 0;
  if (isSecondTry) secondTries.push({ title: job.title, tests: failedAtFirst.map(({ name }) => name) });
  if (isSecondTry && !acceptsSecondTry) recordFailure(`${job.title}: passed only on its second try`);
  else if (!has('failed')) for (const listener of passListeners) listener(job);
  firstFailures.push(...failedAtFirst.map((failure) => describeFailure(job.title, failure)));
  for (const test of outcomes) {
    total[test.outcome] += 1;
    if (test.outcome === 'failed') failures.push(describeFailure(job.title, test));
    if (test.outcome === 'failed') failedTests.push(test.isOfFile ? job.title : test.name);
    if (test.outcome === 'known') knownFailures.push(test);
    if (test.outcome === 'skipped') skips.push(`  ${job.title}: ${test.name}: ${test.reason}`);
  }
}

/** Counts a failure that is not that of a test. */
export function recordFailure(text) {
  total.failed += 1;
  failures.push(`  ${text}`);
}

const column = (seconds) => String(Math.round(seconds)).padStart(5);

function printSection(heading, lines) {
  if (lines.length > 0) console.log(`\n${heading}:\n${lines.join('\n')}`);
}

/** Prints the summary of all rounds, then `advice`, and sets the exit code. */
export function finish(advice = []) {
  const slowest = durations.toSorted((a, b) => b.seconds - a.seconds).slice(0, 10);
  printSection(
    'the slowest files',
    slowest.map(
      ({ job, seconds, cpuSeconds }) => `${column(seconds)} s ${column(cpuSeconds)} s of CPU  ${job.title}`,
    ),
  );
  printSection('skipped', skips);
  printSection(
    'marked to fail',
    knownFailures.map(({ name, reason }) => `  ${name}: ${reason}`),
  );
  printSection('failed at first, and needed a second try', firstFailures);
  printSection('failed', failures);
  const minutes = (seconds) => (seconds / 60).toFixed(1);
  const cpuSeconds = durations.reduce((sum, one) => sum + one.cpuSeconds, 0);
  console.log(
    `\nThe run took ${minutes(process.uptime())} minutes. Its tests used ${minutes(cpuSeconds)} minutes of CPU time.`,
  );
  if (secondTries.length > 0)
    console.log(`Passed only on the second try: ${secondTries.map(({ title }) => title).join(', ')}`);
  console.log(`${total.passed} passed, ${total.failed} failed, ${total.skipped} skipped`);
  if (total.passed + total.failed + total.skipped === 0)
    console.log(
      'No test ran. PATTERN must be part of the path of a test file, such as "witness". See --help.',
    );
  if (advice.length > 0) console.log(`\n${advice.join('\n')}`);
  process.exitCode = total.failed === 0 && total.passed > 0 ? 0 : 1;
}
