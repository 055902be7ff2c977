// Runs test files in rounds, for `npm test` and `npm run faults`.
import { runFile } from './run-file.mjs';
import { record } from './summary.mjs';

export const minute = 60_000;

const failuresOf = ({ outcomes }) => outcomes.filter(({ outcome }) => outcome === 'failed');

const progress = { ended: 0, expected: 0, showsTests: true };

/** Makes the rounds count their files. On a terminal, a file that passes then gets one line, unless `showsTests`. */
export function expectRuns(count, { showsTests }) {
  Object.assign(progress, { expected: count, showsTests: showsTests || !process.stdout.isTTY });
}

async function runAndPrint(job, options, isSecondTry = false) {
  const result = await runFile(job, options);
  if (!isSecondTry) progress.ended += 1;
  const place = progress.expected === 0 ? '' : `[${progress.ended}/${progress.expected}] `;
  const heading = `-- ${place}${job.title} (${Math.round(result.seconds)} s)`;
  const showsTests = progress.showsTests || failuresOf(result).length > 0;
  console.log(showsTests ? `\n${heading}\n${withoutTotals(result.output)}` : heading);
  return result;
}

/** Each file prints its own totals. Only those of the whole run are of interest. */
function withoutTotals(output) {
  return output
    .replace(/^ℹ (tests|suites|pass|fail|cancelled|skipped|todo|duration_ms) [\d.]+\n/gm, '')
    .trimEnd();
}

async function forEach(items, concurrency, run) {
  const queue = [...items];
  const work = async () => {
    while (queue.length > 0) await run(queue.shift());
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

/**
 * Runs `jobs` in their order, `concurrency` at a time. A job is { title, file, environment }.
 *
 * With `secondTry`, a file that fails is run once more, beside fewer others, because a machine that stalls for a second can
 * fail a test of a real cluster. The first failure is still reported. A file with a safety violation is never
 * retried: a race that loses data may not show a second time.
 */
export async function round(title, jobs, { concurrency, secondTry = false, ...options }) {
  if (jobs.length === 0) return;
  console.log(`\n== ${title}`);
  const retries = [];
  await forEach(jobs, concurrency, async (job) => {
    const result = await runAndPrint(job, options);
    const failures = failuresOf(result);
    if (secondTry && failures.length > 0 && !failures.some(({ isUnsafe }) => isUnsafe))
      retries.push({ job, failures });
    else record(job, result);
  });
  if (retries.length > 0) console.log(`\n== ${title}: retrying the files that failed`);
  await forEach(retries, Math.ceil(concurrency / 2), async ({ job, failures }) =>
    record(job, await runAndPrint(job, options, true), failures),
  );
}
