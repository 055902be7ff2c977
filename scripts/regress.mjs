// `npm run regress [-- PATTERN]`: builds PostgreSQL with assertions, and runs test/regress with it. Those files run
// PostgreSQL's own suites against a cluster's master. This needs apt and a C compiler, but no root.
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { build, compile, installDependencies, root } from './setup.mjs';
import { sourceServer } from './source-server.mjs';
import { jobsIn, withEnvironment } from './tests/jobs.mjs';
import { keepServersInMemory } from './tests/memory-folder.mjs';
import { Programs } from './tests/programs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { finish } from './tests/summary.mjs';
import { newestMajor, oldestMajor } from './tests/versions.mjs';

const usage = `npm run regress [-- [PATTERN] [options]]
  PATTERN       lease, permit or two-phase: run only that file of test/regress
  --suite NAME  regress or isolation: run only that suite
  --major N     the major version of PostgreSQL; Debian must have its source (default 17)`;
const { values, positionals } = readArguments({
  usage,
  numbers: ['major'],
  options: { suite: { type: 'string' }, major: { type: 'string', default: '17' } },
  positionals: 1,
});
const [pattern = ''] = positionals;
const jobs = jobsIn('regress', pattern);
if (jobs.length === 0) wrongUsage(`no file of test/regress has "${pattern}" in its path`, usage);
if (![undefined, 'regress', 'isolation'].includes(values.suite))
  wrongUsage(`--suite takes regress or isolation, not "${values.suite}"`, usage);
const major = Number(values.major);
if (!Number.isInteger(major) || major < oldestMajor || major > newestMajor)
  wrongUsage(`--major takes a version from ${oldestMajor} to ${newestMajor}, not "${values.major}"`, usage);

installDependencies();
compile();
build();
await Programs.prepare([]);
const server = sourceServer(major, join(process.env.PGKEEPER_TEST_PROGRAMS, 'servers', `source-${major}`));
if (server === null) {
  console.error(`PostgreSQL ${major} was not built. That needs Debian's apt, gcc, make, perl and bzip2.`);
  process.exit(1);
}
keepServersInMemory();

const results = join(root, 'build', 'regress');
const environment = {
  PGKEEPER_TEST_BIN: server.bin,
  PGKEEPER_REGRESS_SOURCE: server.source,
  PGKEEPER_REGRESS_SUITE: values.suite ?? '',
  PGKEEPER_REGRESS_RESULTS: results,
};
await round(`the suites of PostgreSQL ${major}`, withEnvironment(jobs, environment), {
  concurrency: 1,
  timeoutMs: 40 * minute,
});
finish([`The suites' output and the logs are in ${results}.`]);
