// Chooses the files of `npm test -- --ci`. The choice depends only on the commit, and never on the machine.
import { createHash } from 'node:crypto';
import { testsOf } from './changes.mjs';
import { alwaysInCi, alwaysOnNewest } from './ci-always.mjs';
import { estimateSeconds } from './estimate.mjs';
import { jobsIn } from './jobs.mjs';
import { onMajor, runsBeyondMainPart } from './plan.mjs';
import { currentMajor, newestMajor } from './versions.mjs';

/** Of CI's 35 minutes, `npm test` has 10. Fetching programs and second tries have the rest. */
export const budgetSeconds = 21 * 60;
/** Changes may take this share of the time that the fixed files leave, so that the others still get their turn. */
const maxShareOfChanges = 0.7;

const mutations = ['simulation/mutations', 'simulation/rules-taken-out'];

export const runsOnNewest = (newest = newestMajor) =>
  jobsIn('integration')
    .filter(({ name }) => alwaysOnNewest.includes(name))
    .map((job) => onMajor(job, newest));

function shuffle(jobs, seed) {
  const hash = ({ name }) => createHash('sha256').update(`${seed} ${name}`).digest('hex');
  const byHash = new Map(jobs.map((job) => [hash(job), job]));
  return [...byHash.keys()].sort().map((key) => byHash.get(key));
}

/** Lists of names, the most urgent first. */
function testsOfChanges(paths) {
  return [
    paths.filter((path) => path.endsWith('.test.ts')).flatMap(testsOf),
    paths.some((path) => /^(src\/core|test\/simulation\/mutations)\/.*\.ts$/.test(path)) ? mutations : [],
    paths.flatMap(testsOf),
  ];
}

/** Divides the `candidates` by name. `changedLeftOut` is the part of `leftOut` that tests one of the `changedPaths`. */
export function chooseForCi({
  commit,
  changedPaths,
  candidates = runsBeyondMainPart({ mainMajor: currentMajor }),
}) {
  const chosen = new Set([...candidates.filter(({ name }) => alwaysInCi.includes(name)), ...runsOnNewest()]);
  const addWhatFits = (jobs, maxSeconds) => {
    for (const job of jobs)
      if (!chosen.has(job) && estimateSeconds([...chosen, job]) <= maxSeconds) chosen.add(job);
  };
  const fixedSeconds = estimateSeconds([...chosen]);
  const shuffled = shuffle(candidates, commit);
  const changed = testsOfChanges(changedPaths).flatMap((names) =>
    shuffled.filter(({ name }) => names.includes(name)),
  );
  addWhatFits(changed, fixedSeconds + maxShareOfChanges * (budgetSeconds - fixedSeconds));
  addWhatFits(shuffled, budgetSeconds);
  const namesWhere = (matches) => candidates.filter(matches).map(({ name }) => name);
  return {
    names: namesWhere((job) => chosen.has(job)),
    leftOut: namesWhere((job) => !chosen.has(job)),
    changedLeftOut: namesWhere((job) => !chosen.has(job) && changed.includes(job)),
    seconds: estimateSeconds([...chosen]),
  };
}

/** Lines for the summary. */
export function describeChoice({ names, leftOut, changedLeftOut, seconds }) {
  return [
    `Chose ${names.length} files, for an estimated ${Math.round(seconds / 60)} minutes on two slow cores.`,
    `Left out ${leftOut.length} files. To run one, use \`npm test -- --full PATTERN\`.`,
    ...(changedLeftOut.length > 0 ? ['These of them test something that has changed:'] : []),
    ...changedLeftOut.map((name) => `  ${name}`),
  ];
}
