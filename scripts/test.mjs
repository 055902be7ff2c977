// `npm test [-- PATTERN]`: fetches what is missing, checks style and types, and runs the tests.
//
// Unit tests run two at a time. Tests with single servers or with tolerant clusters share one queue, and
// timing-sensitive clusters run alone. The simulation uses the CPU time that they leave.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { bareServer, build, compile, installDependencies, root } from './setup.mjs';
import { jobsIn, saveDurations, slowestFirst, withEnvironment } from './tests/jobs.mjs';
import { keepServersInMemory } from './tests/memory-folder.mjs';
import { measurePace } from './tests/pace.mjs';
import { Programs } from './tests/programs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { durations, finish, recordFailure } from './tests/summary.mjs';
import {
  appliesTo,
  copiesData,
  dependsOnVersion,
  extraMajorOf,
  needsNewest,
  newestMajor,
  otherMajors,
  upgradeTargets,
} from './tests/versions.mjs';

const usage = `npm test [-- [PATTERN] [options]]
  PATTERN            run only the test files whose path contains it, on one version of PostgreSQL,
                     and with all seeds of the simulation
  --quick            no real servers, and few seeds in the simulation
  --all              add the other versions of PostgreSQL, and the packages
  --bin DIR          use only the PostgreSQL programs in DIR
  --save-durations   write test/durations.json, by which later runs start the slowest files first`;
const { values, positionals } = readArguments({
  usage,
  options: {
    quick: { type: 'boolean' },
    all: { type: 'boolean' },
    bin: { type: 'string' },
    'save-durations': { type: 'boolean' },
  },
  positionals: 1,
});
const { quick = false, all = false, 'save-durations': savesDurations = false } = values;
const [pattern = ''] = positionals;
if (savesDurations && (quick || pattern !== ''))
  wrongUsage('--save-durations needs a whole run, without --quick and without a pattern', usage);

/** Clusters mostly wait, so more of them run at once than there are cores. */
const clustersAtOnce = 3;
/** The options of a round on real servers. The timeout applies to each file. */
const onServers = { timeoutMs: 10 * minute, secondTry: true };
const packageJobs = !quick && (all || pattern !== '') ? jobsIn('packages', pattern) : [];
const needsServers =
  !quick && [...jobsIn('integration', pattern), ...jobsIn('faults', pattern), ...packageJobs].length > 0;

function lint() {
  const biome = join(root, 'node_modules', '.bin', 'biome');
  const { status } = spawnSync(biome, ['check', '--error-on-warnings', '.'], { cwd: root, stdio: 'inherit' });
  if (status !== 0) recordFailure('biome reported problems; see the beginning of this output');
}

function simulate() {
  const depth = pattern !== '' ? '' : quick ? 'quick' : 'usual';
  const jobs = withEnvironment(jobsIn('simulation', pattern), { PGKEEPER_TEST_PART: depth });
  return round('simulation', jobs, { concurrency: 2, timeoutMs: 80 * minute, inBackground: needsServers });
}

/** Whether a file also runs on the other versions. A pattern uses one version, if the file applies to it. */
function needsOtherVersions(job, main) {
  if (values.bin !== undefined) return false;
  return all || pattern === '' ? dependsOnVersion(job) : !appliesTo(job, main.major);
}

async function otherServers(programs, main) {
  const servers = [];
  for (const major of otherMajors(all))
    if (major !== main.major) servers.push(await programs.condaServer(major));
  return servers.filter((server) => server !== null);
}

/** The jobs of test/integration, for all installations. */
async function integrationJobs(programs, main) {
  const files = jobsIn('integration', pattern);
  const repeated = files.filter((job) => needsOtherVersions(job, main));
  const others = repeated.length > 0 ? await otherServers(programs, main) : [];
  const upgradeBinFor = (major) => others.find((one) => one.major === upgradeTargets[major])?.binDirectory;
  const on = ({ major, environment }, jobs) =>
    withEnvironment(jobs, { ...environment, PGKEEPER_TEST_UPGRADE_BIN: upgradeBinFor(major) }, `on ${major}`);
  const runsElsewhere = (job) => others.some(({ major }) => appliesTo(job, major));
  const newest = files.some(needsNewest) ? await programs.condaServer(newestMajor) : null;
  const extra = [];
  for (const job of values.bin === undefined ? files : []) {
    const major = extraMajorOf(job) ?? main.major;
    const server = major === main.major ? null : await programs.condaServer(major);
    if (server !== null) extra.push(...on(server, [job]));
  }
  const jobs = [
    ...extra,
    ...on(
      main,
      files.filter((job) => appliesTo(job, main.major) || !runsElsewhere(job)),
    ),
    ...others.flatMap((server) =>
      on(
        server,
        repeated.filter((job) => appliesTo(job, server.major)),
      ),
    ),
    ...withEnvironment(
      files.filter((job) => copiesData(job, all)),
      { PGKEEPER_TEST_BIN: bareServer(main.binDirectory, process.env.PGKEEPER_TEST_PROGRAMS) },
      'without pg_rewind and pg_basebackup',
    ),
  ];
  return slowestFirst(withEnvironment(jobs, { PGKEEPER_TEST_NEWEST_BIN: newest?.binDirectory }));
}

async function testOnServers(programs, main, paceOf) {
  const jobs = await integrationJobs(programs, main);
  const isSerial = ({ name }) => name.startsWith('integration/serial/');
  // Clusters that run together slow each other down, so they get a longer T.
  const together = withEnvironment(
    jobs.filter((job) => !isSerial(job)),
    paceOf(1.25),
  );
  await round('real servers and clusters', together, { concurrency: clustersAtOnce, ...onServers });
  const faults = withEnvironment(jobsIn('faults', pattern), {
    ...main.environment,
    PGKEEPER_FAULTS: 'quick',
  });
  const alone = withEnvironment([...jobs.filter(isSerial), ...faults], paceOf(1));
  await round('timing-sensitive clusters, and some faults on real hosts', alone, {
    concurrency: 1,
    ...onServers,
  });
  await round('packages', withEnvironment(packageJobs, main.environment), {
    concurrency: 1,
    ...onServers,
    timeoutMs: 20 * minute,
  });
}

installDependencies();
if (pattern === '') lint();
compile();
build();
const programs = await Programs.prepare([
  'unit',
  ...(needsServers ? ['servers'] : []),
  ...(packageJobs.length > 0 ? ['packages'] : []),
]);
// An unusable PostgreSQL ends the run here, before any test starts.
const main = needsServers ? await programs.mainServer(values.bin) : null;
if (needsServers && main === null) recordFailure('there is no PostgreSQL to test with');
await round('unit tests', jobsIn('unit', pattern), { concurrency: 2, timeoutMs: 5 * minute });
if (main === null) await simulate();
else {
  const paceOf = measurePace();
  keepServersInMemory();
  await Promise.all([simulate(), testOnServers(programs, main, paceOf)]);
}
if (savesDurations) saveDurations(durations);
const advice = programs.advice();
if (advice.length > 0 && process.env.CI === 'true') recordFailure('with CI=true, no program may be missing');
finish(advice);
