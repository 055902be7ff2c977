// Puts the pure unit files into one process. Most of them take longer to load than to run.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../setup.mjs';
import { readWithFixtures } from './sources.mjs';

/** A file with any of these could disturb another file in its process. */
const impurities = [
  /from 'node:(?!assert|test'|path'|url'|util'|crypto')/,
  /\b(process\.\w|globalThis|mock\b|configureGlobal)/,
  /\b(await|async)\b/,
  /^(before|after)(Each)?\(/m,
];

function isPure(job) {
  const source = readWithFixtures(job);
  return !impurities.some((pattern) => pattern.test(source));
}

/** Replaces the pure files by one job that imports them all. */
export function mergePureUnits(jobs) {
  const pure = jobs.filter(isPure);
  if (pure.length < 2) return jobs;
  const file = join(root, 'build', 'test', 'unit', 'pure.js');
  writeFileSync(file, pure.map((job) => `import "${pathToFileURL(job.file)}";\n`).join(''));
  const merged = { name: 'unit/pure', title: `unit/ (${pure.length} pure files)`, file, environment: {} };
  return [merged, ...jobs.filter((job) => !pure.includes(job))];
}
