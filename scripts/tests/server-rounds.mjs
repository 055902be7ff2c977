// Runs the test files that need real servers: gives each run its installation of PostgreSQL, and its round.
import { availableParallelism } from 'node:os';
import { bareServer } from '../setup.mjs';
import { slowestFirst } from './durations.mjs';
import { filesAtOnce, roundOf, withEnvironment } from './jobs.mjs';
import { minute, round } from './rounds.mjs';
import { needsNewest, needsSystemServer, newestMajor, upgradeTargetOf } from './versions.mjs';

/** The timeout applies to each file, and grows with T. The longest takes 6 minutes with the usual T. */
const onServers = { timeoutMs: 20 * minute, secondTry: true };

/** The environment of a run. Null if its version of PostgreSQL cannot be had, which the summary reports. */
async function environmentOf(job, programs, main, given) {
  const { major, isBare = false } = job.variant ?? {};
  if (isBare) return { PGKEEPER_TEST_BIN: bareServer(main.binDirectory, process.env.PGKEEPER_TEST_PROGRAMS) };
  const usual = needsSystemServer(job) ? await programs.mainServer(given) : main;
  const server = major === undefined ? usual : await programs.server(major);
  if (server === null) return null;
  const binOf = async (one) => (one === undefined ? undefined : (await programs.server(one))?.binDirectory);
  if (!needsNewest(job)) return server.environment;
  return {
    ...server.environment,
    PGKEEPER_TEST_NEWEST_BIN:
      main.major === newestMajor ? main.binDirectory : await binOf(await programs.newestMajor()),
    PGKEEPER_TEST_UPGRADE_BIN: await binOf(upgradeTargetOf(job, server.major)),
  };
}

/** Fetches the installations that the jobs need. Returns the jobs that can run, with their environments. `given` is --bin. */
export async function withServers(jobs, programs, main, given) {
  const ready = [];
  for (const job of jobs) {
    const environment = await environmentOf(job, programs, main, given);
    // The packages bundle the Node.js that builds them, and conda's needs libraries beside it.
    const own = roundOf(job) === 'packages' ? { ...job, node: process.execPath } : job;
    if (environment !== null)
      ready.push(...withEnvironment([own], { ...environment, PGKEEPER_FAULTS: 'quick' }));
  }
  return ready;
}

export async function runOnServers(jobs, paceOf) {
  const run = (title, name, pace) => {
    const chosen = slowestFirst(jobs.filter((job) => roundOf(job) === name));
    const environment = paceOf(pace);
    // npm may need these certificates to reach its registry.
    if (name === 'packages') environment.NODE_EXTRA_CA_CERTS = process.env.NODE_EXTRA_CA_CERTS;
    const concurrency = filesAtOnce(availableParallelism())[name];
    return round(title, withEnvironment(chosen, environment), { ...onServers, concurrency });
  };
  await run('timing-sensitive clusters, and some faults on real hosts', 'pairs', 1);
  await run('faults that load the machine', 'alone', 1);
  // Clusters that run together slow each other down, so they get a longer T.
  await run('real servers and clusters', 'together', 1.25);
  await run('packages', 'packages', 1);
}
