// Keeps a committed list of the files that `--full` or `--all` had to try twice, so that a repeated one can be seen.
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

export const secondTriesFile = 'test/second-tries.txt';

/** One line for each file, with the first test that failed. */
export function recordSecondTries(secondTries) {
  for (const { title, tests } of secondTries)
    appendFileSync(join(root, secondTriesFile), `${title}: ${tests[0]}\n`);
}
