// Runs compiled test files round by round and counts what passed: used by `npm test` and `npm run faults`.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { root } from './setup.mjs';

const built = join(root, 'build', 'test');
export const minute = 60_000;

/** Test files of a folder of test/ whose path contains `pattern`, without what an older build left. */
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
/** Told once more at the very end: what was printed at the time may be thousands of lines before. */
const failures = [];
const unsteady = [];

/** The first lines say what is wrong, the rest is what servers and workers said. */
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
  console.log(`\n== ${title}: once more, what failed`);
  const second = await runFiles(title, failed, { concurrency: 1, timeout: timeoutMs });
  count(second);
  const isSteady = (one) => second.some(({ file, lines }) => file === one.file && lines.length > 0);
  unsteady.push(
    ...first.filter((one) => failed.includes(one.file) && !isSteady(one)).flatMap(({ lines }) => lines),
  );
}

/**
 * Begins a round that needs nothing but processors, beside rounds that wait most of the time. Returns what waits for its end, prints
 * what it has said and counts it.
 */
export function roundAside(title, files, options) {
  const child = fork(join(root, 'scripts', 'round-aside.mjs'), [JSON.stringify([title, files, options])], {
    silent: true,
  });
  const said = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => said.push(chunk));
  let theirs = {
    total: { passed: 0, failed: 1, skipped: 0 },
    failures: [`  ${title}: ended without a result`],
  };
  child.on('message', (message) => {
    theirs = message;
  });
  const ended = once(child, 'close');
  return async () => {
    await ended;
    await new Promise((resolve) => process.stdout.write(Buffer.concat(said), resolve));
    for (const outcome of Object.keys(total)) total[outcome] += theirs.total[outcome];
    failures.push(...theirs.failures);
  };
}

/** What the rounds of this process have come to. */
export function tally() {
  return { total, failures };
}

function count(outcomes) {
  for (const { outcome, lines } of outcomes) {
    total[outcome] += 1;
    failures.push(...lines);
  }
}

/** One outcome a test; `lines` are those of a failure. */
async function runFiles(title, files, options) {
  const outcomes = [];
  const stream = run({ files, ...options });
  let place = 0;
  /** A step is reported from the helper that defines it, what is around it from its own file, and after it. */
  const takeIn = ({ nesting, file }, ...found) => {
    outcomes.push(...found);
    if (nesting > 0) return;
    for (; place < outcomes.length; place += 1) outcomes[place].file = file;
  };
  stream.on('test:pass', (test) => {
    if (test.details.type === 'suite') return takeIn(test);
    const isSkipped = test.skip !== undefined && test.skip !== false;
    takeIn(test, { outcome: isSkipped ? 'skipped' : 'passed', lines: [] });
  });
  stream.on('test:fail', (test) => {
    const { name, details } = test;
    // A suite fails with its tests; what breaks it besides, such as its preparation, is a failure of its own.
    if (details.error?.failureType === 'subtestsFailed') return takeIn(test);
    const isUnsafe = isSafetyViolation(details.error);
    const heading = `  ${title}: ${name}${isUnsafe ? ' (SAFETY VIOLATION)' : ''}`;
    takeIn(test, { outcome: 'failed', isUnsafe, lines: [heading, ...headOf(details.error)] });
  });
  await new Promise((resolve, reject) => {
    const output = stream.compose(new spec());
    output.on('error', reject);
    output.on('end', resolve);
    output.pipe(process.stdout, { end: false });
  });
  return outcomes;
}

/** Says what came of all rounds and ends the process. */
export function finish() {
  if (unsteady.length > 0)
    console.log(`\nfailed at first, and passed when run again alone:\n${unsteady.join('\n')}`);
  if (failures.length > 0) console.log(`\nfailed:\n${failures.join('\n')}`);
  console.log(`\n${total.passed} passed, ${total.failed} failed, ${total.skipped} skipped`);
  if (total.passed + total.failed + total.skipped === 0)
    console.log(
      'No test has run: PATTERN is a part of the path of a test file, such as "witness". See --help.',
    );
  process.exit(total.failed === 0 && total.passed > 0 ? 0 : 1);
}
