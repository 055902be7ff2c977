// Lists the test files as jobs for rounds.mjs, and orders them by the durations in test/durations.json.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

const durationsFile = join(root, 'test', 'durations.json');
const recorded = JSON.parse(readFileSync(durationsFile, 'utf8'));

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

export const sourceOf = ({ name }) => readFileSync(join(root, 'test', `${name}.test.ts`), 'utf8');

/** The same jobs with more environment variables. */
export function withEnvironment(jobs, environment) {
  return jobs.map((job) => ({
    ...job,
    environment: { ...job.environment, ...environment },
  }));
}

/**
 * These files of test/faults run alone. Most of them load the processors or the disk. A power cut must unmount its
 * disk, and the hosts of another file would keep a copy of that mount.
 */
const heavyFaults = ['five-hosts', 'nine-hosts', 'saturation', 'disks', 'power-cuts'];

export const isHeavyFault = ({ name }) => heavyFaults.some((file) => name === `faults/${file}`);

/** A round ends soonest if its slowest files start first. A file without a recorded duration counts as slow. */
export function slowestFirst(jobs) {
  const secondsOf = ({ name }) => recorded[name]?.seconds ?? Number.MAX_SAFE_INTEGER;
  return jobs.toSorted((a, b) => secondsOf(b) - secondsOf(a));
}

/** Saves the longest run of each file. A file that did not run keeps its times, as long as it exists. */
export function saveDurations(durations) {
  const measured = durations
    .toSorted((a, b) => a.seconds - b.seconds)
    .map(({ job, seconds, cpuSeconds }) => [
      job.name,
      { seconds: Math.round(seconds), cpuSeconds: Math.round(cpuSeconds) },
    ]);
  const lines = Object.entries({ ...recorded, ...Object.fromEntries(measured) })
    .filter(([name]) => !name.startsWith('unit/') && existsSync(join(root, 'test', `${name}.test.ts`)))
    .map(([name, one]) => `  "${name}": { "seconds": ${one.seconds}, "cpuSeconds": ${one.cpuSeconds} }`);
  writeFileSync(durationsFile, `{\n${lines.sort().join(',\n')}\n}\n`);
}
