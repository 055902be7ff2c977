// Reads and writes test/durations.json, which has the times of each run of a file, by the run's title.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

const durationsFile = join(root, 'test', 'durations.json');
const recorded = JSON.parse(readFileSync(durationsFile, 'utf8'));

/** More than nine files in ten are faster. */
const unknownDuration = { seconds: 200, cpuSeconds: 120 };

/** A run on another version counts like the main run until it has its own times. */
export const durationOf = ({ title, name }) => recorded[title] ?? recorded[name] ?? unknownDuration;

/** A round ends soonest if its slowest files start first. `key` is 'seconds' or 'cpuSeconds'. */
export const slowestFirst = (jobs, key = 'seconds') =>
  jobs.toSorted((a, b) => durationOf(b)[key] - durationOf(a)[key]);

/** A run that was left out, failed or was skipped keeps its times, as long as its file exists. */
export function saveDurations(durations) {
  const measured = durations
    .filter(({ isComplete }) => isComplete)
    .map(({ job, seconds, cpuSeconds }) => [
      job.title,
      { seconds: Math.ceil(seconds), cpuSeconds: Math.round(cpuSeconds) },
    ]);
  const hasFile = (title) => existsSync(join(root, 'test', `${title.split(' ')[0]}.test.ts`));
  const lines = Object.entries({ ...recorded, ...Object.fromEntries(measured) })
    .filter(([title]) => !title.startsWith('unit/') && hasFile(title))
    .map(([title, one]) => `  "${title}": { "seconds": ${one.seconds}, "cpuSeconds": ${one.cpuSeconds} }`);
  writeFileSync(durationsFile, `{\n${lines.sort().join(',\n')}\n}\n`);
}
