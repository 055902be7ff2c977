// Lists the test files as jobs for rounds.mjs, and orders them by the durations in test/durations.json.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

const durationsFile = join(root, 'test', 'durations.json');
const recordedSeconds = JSON.parse(readFileSync(durationsFile, 'utf8'));

/**
 * One job for each test file below this folder of test/ whose path contains `pattern`. `name` is the path
 * below test/, without the ending.
 */
export function jobsIn(folder, pattern = '') {
  return readdirSync(join(root, 'test', folder), { recursive: true })
    .map((path) => join(folder, path))
    .filter((path) => path.endsWith('.test.ts') && join('test', path).includes(pattern))
    .sort()
    .map((path) => {
      const name = path.replace(/\.test\.ts$/, '');
      return { name, title: name, file: join(root, 'build', 'test', `${name}.test.js`), environment: {} };
    });
}

/** The same jobs with more environment variables. `note` is added to their titles. */
export function withEnvironment(jobs, environment, note = '') {
  return jobs.map((job) => ({
    ...job,
    title: note === '' ? job.title : `${job.title} ${note}`,
    environment: { ...job.environment, ...environment },
  }));
}

/** A round ends soonest if its slowest files start first. A file without a recorded duration counts as slow. */
export function slowestFirst(jobs) {
  const secondsOf = ({ name }) => recordedSeconds[name] ?? Number.MAX_SAFE_INTEGER;
  return jobs.toSorted((a, b) => secondsOf(b) - secondsOf(a));
}

/** Saves the longest duration of each integration file. */
export function saveDurations(durations) {
  const longestLast = durations
    .filter(({ job }) => job.name.startsWith('integration/'))
    .sort((a, b) => a.job.name.localeCompare(b.job.name) || a.seconds - b.seconds)
    .map(({ job, seconds }) => [job.name, Math.round(seconds)]);
  writeFileSync(durationsFile, `${JSON.stringify(Object.fromEntries(longestLast), null, 2)}\n`);
}
