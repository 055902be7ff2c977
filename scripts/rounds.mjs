// Runs compiled test files in rounds and counts the results, for `npm test` and `npm run faults`.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { root } from './setup.mjs';

const built = join(root, 'build', 'test');
export const minute = 60_000;

/**
 * The compiled test files in a folder of test/ whose path contains `pattern`. Skips those without a source.
 */
export function filesIn(folder, pattern) {
  const path = join(built, folder);
  const all = existsSync(path) ? readdirSync(path, { recursive: true }) : [];
  return all
    .filter((name) => name.endsWith('.test.js'))
    .map((name) => join(path, name))
    .filter((name) => existsSync(join(root, relative(join(root, 'build'), name)).replace(/\.js$/, '.ts')))
    .filter((name) => name.includes(pattern))
    .sort();
}

export const total = { passed: 0, failed: 0, skipped: 0 };
/** Failures are printed again at the end, because the first report may be thousands of lines earlier. */
const failures = [];
const flaky = [];

/** The start of an error message. It states the failure, and the logs of servers and workers follow. */
function headOf(error) {
  const { message = '' } = error?.cause ?? error ?? {};
  const lines = String(message)
    .split('\n')
    .filter((line) => line.trim() !== '');
  return lines.slice(0, 85).map((line) => `      ${line.trim().slice(0, 300)}`);
}

/** Whether the error is, or was caused by, a SafetyViolation of test/support/safety.ts. */
function isSafetyViolation(error) {
  if (typeof error !== 'object' || error === null) return false;
  return error.code === 'PGKEEPER_SAFETY_VIOLATION' || isSafetyViolation(error.cause);
}

/**
 * Runs `files` with `environment`. With `secondTry`, a file that fails is run once more, alone, because a
 * machine that stalls for a second can fail a test of a real cluster. The first failure is still reported.
 * A file with a safety violation is never retried: a race that loses data may not show a second time.
 */
export async function round(title, files, { concurrency, environment = {}, timeoutMs, secondTry = false }) {
  if (files.length === 0) return;
  console.log(`\n== ${title}`);
  Object.assign(process.env, environment);
  const first = await runFiles(title, files, { concurrency, timeout: timeoutMs });
  const failed = files.filter((file) => {
    const failures = first.filter((one) => one.file === file && one.outcome === 'failed');
    return failures.length > 0 && !failures.some(({ isUnsafe }) => isUnsafe);
  });
  if (!secondTry || failed.length === 0) return count(first);
  count(first.filter(({ file }) => !failed.includes(file)));
  console.log(`\n== ${title}: retrying the files that failed`);
  const second = await runFiles(title, failed, { concurrency: 1, timeout: timeoutMs });
  count(second);
  const failedAgain = (one) => second.some(({ file, lines }) => file === one.file && lines.length > 0);
  flaky.push(
    ...first.filter((one) => failed.includes(one.file) && !failedAgain(one)).flatMap(({ lines }) => lines),
  );
}

/**
 * Starts a CPU-bound round in the background, beside rounds that mostly wait. Returns a function that waits
 * for it, prints its output and counts its results.
 */
export function roundAside(title, files, options) {
  const child = fork(join(root, 'scripts', 'round-aside.mjs'), [JSON.stringify([title, files, options])], {
    silent: true,
  });
  const output = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(chunk));
  let result = {
    total: { passed: 0, failed: 1, skipped: 0 },
    failures: [`  ${title}: ended without a result`],
  };
  child.on('message', (message) => {
    result = message;
  });
  const ended = once(child, 'close');
  return async () => {
    await ended;
    await new Promise((resolve) => process.stdout.write(Buffer.concat(output), resolve));
    for (const outcome of Object.keys(total)) total[outcome] += result.total[outcome];
    failures.push(...result.failures);
  };
}

/** The results of this process's rounds. */
export function tally() {
  return { total, failures };
}

function count(outcomes) {
  for (const { outcome, lines } of outcomes) {
    total[outcome] += 1;
    failures.push(...lines);
  }
}

/** Returns one outcome for each test. `lines` describes a failure. */
async function runFiles(title, files, options) {
  const outcomes = [];
  const stream = run({ files, ...options });
  let place = 0;
  /**
   * A subtest reports the file of the helper that defines it. The top-level test is reported afterwards with
   * the real test file, which is then assigned to its subtests.
   */
  const record = ({ nesting, file }, ...found) => {
    outcomes.push(...found);
    if (nesting > 0) return;
    for (; place < outcomes.length; place += 1) outcomes[place].file = file;
  };
  stream.on('test:pass', (test) => {
    if (test.details.type === 'suite') return record(test);
    const isSkipped = test.skip !== undefined && test.skip !== false;
    record(test, { outcome: isSkipped ? 'skipped' : 'passed', lines: [] });
  });
  stream.on('test:fail', (test) => {
    const { name, details } = test;
    // Do not count a suite that failed only through its tests. Any other failure, such as in a hook, counts.
    if (details.error?.failureType === 'subtestsFailed') return record(test);
    const isUnsafe = isSafetyViolation(details.error);
    const heading = `  ${title}: ${name}${isUnsafe ? ' (SAFETY VIOLATION)' : ''}`;
    record(test, { outcome: 'failed', isUnsafe, lines: [heading, ...headOf(details.error)] });
  });
  await new Promise((resolve, reject) => {
    const output = stream.compose(new spec());
    output.on('error', reject);
    output.on('end', resolve);
    output.pipe(process.stdout, { end: false });
  });
  return outcomes;
}

/** Prints the summary of all rounds and exits. */
export function finish() {
  if (flaky.length > 0)
    console.log(`\nfailed at first, and passed when run again alone:\n${flaky.join('\n')}`);
  if (failures.length > 0) console.log(`\nfailed:\n${failures.join('\n')}`);
  console.log(`\n${total.passed} passed, ${total.failed} failed, ${total.skipped} skipped`);
  if (total.passed + total.failed + total.skipped === 0)
    console.log(
      'No test ran. PATTERN must be part of the path of a test file, such as "witness". See --help.',
    );
  process.exit(total.failed === 0 && total.passed > 0 ? 0 : 1);
}
