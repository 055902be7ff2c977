// Lists the test files as jobs for rounds.mjs, and says in which round each runs.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

/** `pattern` is a part of a path, or several with commas between them. */
export const matchesPattern = (path, pattern) => pattern.split(',').some((part) => path.includes(part));

/**
 * One job for each test file below this folder of test/ whose path contains `pattern`. `name` is the path
 * below test/, without the ending.
 */
export function jobsIn(folder, pattern = '') {
  return readdirSync(join(root, 'test', folder), { recursive: true })
    .map((path) => join(folder, path))
    .filter((path) => path.endsWith('.test.ts') && matchesPattern(join('test', path), pattern))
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
const heavyFaults = [
  'five-hosts',
  'torn-promotion',
  'nine-hosts',
  'saturation',
  'busy-master',
  'cpu-limit',
  'production',
  'disks',
  'power-cuts',
];

export const isHeavyFault = ({ name }) => heavyFaults.some((file) => name === `faults/${file}`);

export function roundOf(job) {
  const [folder] = job.name.split('/');
  if (['unit', 'simulation', 'packages'].includes(folder)) return folder;
  if (isHeavyFault(job)) return 'alone';
  return /^(faults|integration\/serial)\//.test(job.name) ? 'pairs' : 'together';
}

/**
 * The concurrency of each round on real servers. Clusters often wait, so one more runs than there are cores. Four on
 * two cores are no faster, and miss their leases.
 */
export const filesAtOnce = (cores) => ({ pairs: 2, alone: 1, together: Math.min(8, cores + 1), packages: 1 });
