// `npm test [-- PATTERN]`: fetches what is missing, checks style and types, and runs the tests.
//
// The unit tests come first. The simulation uses the CPU time that they and the tests on real servers leave.

import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { build, compile, installDependencies, root, systemServer } from './setup.mjs';
import { siteFolder } from './site.mjs';
import { bundleTests } from './tests/bundles.mjs';
import { testsOf } from './tests/changes.mjs';
import { chooseForCi, describeChoice, runsOnNewest } from './tests/ci-choice.mjs';
import { saveDurations, slowestFirst } from './tests/durations.mjs';
import {
  changedPaths,
  changedSinceWholePass,
  headCommit,
  recordWholePass,
  wholePassFile,
} from './tests/git.mjs';
import { matchesPattern, withEnvironment } from './tests/jobs.mjs';
import { addToLedger, beginLedger, readLedger } from './tests/ledger.mjs';
import { keepServersInMemory } from './tests/memory-folder.mjs';
import { measurePace } from './tests/pace.mjs';
import { allRuns, isInFullPart, isInMainPart, oneRunOfEach, runsBeyondMainPart } from './tests/plan.mjs';
import { fallbackMajor, Programs } from './tests/programs.mjs';
import { mergePureUnits } from './tests/pure-units.mjs';
import { expectRuns, minute, round } from './tests/rounds.mjs';
import { describeVersions } from './tests/runtime.mjs';
import { recordSecondTries, secondTriesFile } from './tests/second-tries.mjs';
import { runOnServers, withServers } from './tests/server-rounds.mjs';
import {
  durations,
  finish,
  onPass,
  recordFailure,
  refuseSecondTries,
  secondTries,
  total,
} from './tests/summary.mjs';
import { currentMajor, needsNewest, newestMajor } from './tests/versions.mjs';

const usage = `npm test [-- [PATTERN] [options]]
  (nothing)          lint, types, unit tests, a short simulation, and the main paths on real servers
  --full             that, the simulation, single servers, a few faults, and the main file of each feature; under an hour
  --full PATTERN     the files whose path contains PATTERN, on the versions of --full; they need not be in its list
  --ci               files that \`npm test\` leaves out, within a fixed time: essential ones, changed ones, and others in turn
  --changed          lint, types, unit tests, and the files for what differs from the upstream branch or main
  --quick            lint, types, unit tests, and the simulation with few seeds
  --all              every file, also on the other versions of PostgreSQL and from older releases, and the packages;
                     it fails if a file needs its second try
  PATTERN            the test files whose path contains it, on one version of PostgreSQL,
                     and with all seeds of the simulation; separate several with commas
                     --full, --ci and --all fetch PostgreSQL 18 and Node.js 24; the others use this machine's
  --resume           with --full or --all: only the files that have failed or not run since the last of these began
  --bin DIR          use only the PostgreSQL programs in DIR
  --list             print the chosen files, and run nothing
  --no-build         use what the previous run has compiled and built
  --save-durations   write the files' times to test/durations.json, by which later runs choose and order the files`;
const flag = { type: 'boolean' };
const { values, positionals } = readArguments({
  usage,
  options: {
    full: flag,
    ci: flag,
    changed: flag,
    quick: flag,
    all: flag,
    resume: flag,
    bin: { type: 'string' },
    list: flag,
    'no-build': flag,
    'save-durations': flag,
  },
  positionals: 1,
});
const [pattern = ''] = positionals;
const given = ['full', 'ci', 'changed', 'quick', 'all'].filter((name) => values[name]);
if (given.length > 1) wrongUsage(`--${given[0]} and --${given[1]} exclude each other`, usage);
const [part = pattern === '' ? 'main' : 'pattern'] = given;
if (values['save-durations'] && (values.quick || pattern !== ''))
  wrongUsage('--save-durations needs the usual number of seeds: leave out --quick and the pattern', usage);
const onlyMain = values.bin !== undefined;
if (values['save-durations'] && onlyMain)
  wrongUsage('--save-durations records the times of the usual versions: leave out --bin', usage);
const isResumable = (part === 'full' || part === 'all') && pattern === '' && !onlyMain;
if (values.resume && !isResumable)
  wrongUsage('--resume needs --full or --all, without a pattern and --bin', usage);
const ledgerPath = join(root, 'build', 'whole-run.txt');
const resumed = values.resume
  ? (readLedger(ledgerPath) ?? wrongUsage('--resume needs an earlier --full or --all in this clone', usage))
  : null;

const isIn = (folder) => (job) => job.name.startsWith(`${folder}/`);
const [isUnit, isSimulation] = [isIn('unit'), isIn('simulation')];
const needsServer = (job) => !isUnit(job) && !isSimulation(job);

function changedTests() {
  try {
    return new Set(changedPaths().flatMap(testsOf));
  } catch (error) {
    return wrongUsage(`--changed needs git and a clone: ${error.message.split('\n')[0]}`, usage);
  }
}

const changed = part === 'changed' ? changedTests() : null;
const commit = resumed === null ? headCommit() : resumed.commit;
const changedForCi = part === 'ci' ? changedSinceWholePass() : null;
const ciChoice = part === 'ci' ? chooseForCi({ commit, changedPaths: changedForCi ?? [] }) : null;

const runsOfPart = {
  main: (options) => allRuns(options).filter(isInMainPart),
  full: (options) => oneRunOfEach(options).filter((job) => pattern !== '' || isInFullPart(job)),
  ci: (options) => [
    ...runsBeyondMainPart(options).filter(({ name }) => ciChoice.names.includes(name)),
    ...(onlyMain || options.mainMajor === options.newest ? [] : runsOnNewest(options.newest)),
  ],
  changed: (options) => allRuns(options).filter((job) => isUnit(job) || changed.has(job.name)),
  quick: (options) => allRuns(options).filter((job) => !needsServer(job)),
  all: (options) => allRuns({ ...options, all: true }),
  pattern: (options) => allRuns({ ...options, packages: true }),
}[part];

const chosenOn = (mainMajor, newest = newestMajor) =>
  runsOfPart({ mainMajor, newest, onlyMain }).filter(
    ({ name, title }) => matchesPattern(`test/${name}.test.ts`, pattern) && !resumed?.passed.has(title),
  );

function describeLeftOut() {
  if (part === 'main') return ['Before you finish a piece of work, run `npm test -- --full`.'];
  if (part === 'full' && pattern === '')
    return ['Not every file is in this list. `npm test -- --changed` runs those for your changes.'];
  if (part !== 'ci') return [];
  const noHistory = `No file counted as changed, because the git history lacks the commit in ${wholePassFile}.`;
  return [...describeChoice(ciChoice), ...(changedForCi === null ? [noHistory] : [])];
}

function lint() {
  console.log('== lint');
  const biome = join(root, 'node_modules', '.bin', 'biome');
  const { status } = spawnSync(biome, ['check', '--error-on-warnings', '.'], { cwd: root, stdio: 'inherit' });
  if (status !== 0) recordFailure('biome reported problems; see the beginning of this output');
}

function simulate(jobs, inBackground) {
  const depth = pattern !== '' ? '' : part === 'quick' ? 'quick' : 'usual';
  // In the background, a file's elapsed time says only how busy the machine was.
  const ready = slowestFirst(withEnvironment(jobs, { PGKEEPER_TEST_PART: depth }), 'cpuSeconds');
  return round('simulation', ready, { concurrency: 2, timeoutMs: 120 * minute, inBackground });
}

/** The keys of `programsFor` in programs.mjs. */
function kindsOfPrograms(jobs) {
  return [
    ...(jobs.some(isUnit) ? ['unit'] : []),
    ...(part !== 'quick' && jobs.some(isIn('simulation/spin')) ? ['model'] : []),
    ...(jobs.some(needsServer) ? ['mainPaths'] : []),
    ...(jobs.some(isIn('packages')) ? ['servers', 'packages'] : []),
  ];
}

/** The newest version is fetched only if a chosen file runs on it or upgrades to it. */
async function jobsOn({ major }, programs) {
  const jobs = chosenOn(major);
  const usesNewest = (job) => job.variant?.major === newestMajor || (needsServer(job) && needsNewest(job));
  return major !== newestMajor && jobs.some(usesNewest)
    ? chosenOn(major, await programs.newestMajor())
    : jobs;
}

installDependencies();
const usesCurrent = ['ci', 'full', 'all'].includes(part);
const expected = chosenOn(usesCurrent ? currentMajor : ((await systemServer())?.major ?? fallbackMajor));
if (values.list) {
  // A full pipe delays the write, and an exit before its end would cut the list short.
  await new Promise((resolve) =>
    process.stdout.write(expected.map(({ title }) => `${title}\n`).join(''), resolve),
  );
  process.exit(0);
}
if (resumed !== null && expected.length === 0) {
  console.log('Every file has passed already.');
  process.exit(0);
}
// This precedes lint and build, or --resume after their failure would count the passes of an older run.
if (isResumable && resumed === null) beginLedger(ledgerPath, values['no-build'] ? null : commit);
if (pattern === '' && part !== 'ci') lint();
if (!values['no-build']) {
  console.log('== types and build');
  compile();
  build();
}
const beyondMainPaths = expected.filter((job) => needsServer(job) && !isInMainPart(job));
// Here, because a test gets none of the certificates that npm may need.
if (expected.some(({ name }) => name.endsWith('/manual-site'))) installDependencies(siteFolder);
const programs = await Programs.prepare(kindsOfPrograms(expected), beyondMainPaths);
const findServer = () => (usesCurrent ? programs.currentServer(values.bin) : programs.mainServer(values.bin));
// An unusable PostgreSQL ends the run here, before any test starts.
const main = expected.some(needsServer) ? await findServer() : null;
if (expected.some(needsServer) && main === null) recordFailure('there is no PostgreSQL to test with');
const jobs = main === null ? expected.filter((job) => !needsServer(job)) : await jobsOn(main, programs);
const onServers = await bundleTests(await withServers(jobs.filter(needsServer), programs, main, values.bin));
const paceOf = onServers.length > 0 ? measurePace() : null;
if (usesCurrent) programs.useCurrentNode();
const versions = describeVersions(programs.used);
console.log(`== ${versions}`);
const units = pattern === '' ? mergePureUnits(jobs.filter(isUnit)) : jobs.filter(isUnit);
expectRuns(units.length + jobs.filter(isSimulation).length + onServers.length, {
  showsTests: pattern !== '',
});
// A file that lacks a program passes by skipping its tests.
if (isResumable && programs.advice().length === 0) onPass((job) => addToLedger(ledgerPath, job));
else if (isResumable) console.log(['--resume cannot continue this run:', ...programs.advice()].join('\n'));
if (part === 'all') refuseSecondTries();
const simulation = paceOf === null ? null : simulate(jobs.filter(isSimulation), true);
await round('unit tests', units, {
  concurrency: Math.max(2, availableParallelism()),
  timeoutMs: 5 * minute,
});
if (paceOf === null) await simulate(jobs.filter(isSimulation), false);
else {
  keepServersInMemory();
  await Promise.all([simulation, runOnServers(onServers, paceOf)]);
}
if (values['save-durations']) saveDurations(durations);
const advice = programs.advice();
if (advice.length > 0 && process.env.CI === 'true') recordFailure('with CI=true, no program may be missing');
// --full leaves files out, so CI must go on preferring those of them that have changed.
const isWholePass =
  part === 'all' &&
  isResumable &&
  advice.length === 0 &&
  total.failed === 0 &&
  commit !== null &&
  !values['no-build'];
if (isWholePass) recordWholePass(commit);
if (isResumable) recordSecondTries(secondTries);
finish([
  `Tested with ${versions}.`,
  ...programs.substitutes(),
  ...advice,
  ...describeLeftOut(),
  ...(isResumable && total.failed > 0 ? [`After a fix, run \`npm test -- --${part} --resume\`.`] : []),
  ...(isResumable && secondTries.length > 0 ? [`Commit ${secondTriesFile}.`] : []),
  ...(isWholePass
    ? [`Commit ${wholePassFile}, so that CI prefers the tests of what changes from now on.`]
    : []),
]);
