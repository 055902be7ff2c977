// `npm run faults [-- PATTERN]`: runs the fault suite on real servers. Each server has its own network
// namespace, so this needs root. A full run writes docs/internals/faults.md. A part does so only with --rerun.

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { renderPage, withRerun } from './fault-page.mjs';
import { build, compile, installDependencies, root } from './setup.mjs';
import { isHeavyFault, jobsIn, withEnvironment } from './tests/jobs.mjs';
import { keepServersInMemory } from './tests/memory-folder.mjs';
import { measurePace } from './tests/pace.mjs';
import { Programs } from './tests/programs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { describeVersions } from './tests/runtime.mjs';
import { failedTests, finish, knownFailures, total } from './tests/summary.mjs';

const usage = `npm run faults [-- [PATTERN] [options]]   (root only)
  PATTERN          run only the files of test/faults whose path contains it; separate several with commas
                   (default: run all, and write docs/internals/faults.md)
  --case TEXT      run only the cases whose name in docs/internals/faults.md contains TEXT
  --rerun          with PATTERN or --case: add the results to the page of the last full run here
  --jobs N         run N files at a time, except those that load the machine (default 1)
  --bin DIR        use the PostgreSQL programs in DIR
  --records FILE   save the measurements and all events as JSON lines`;
const { values, positionals } = readArguments({
  usage,
  numbers: ['jobs'],
  options: {
    jobs: { type: 'string', default: '1' },
    rerun: { type: 'boolean', default: false },
    case: { type: 'string' },
    bin: { type: 'string' },
    records: { type: 'string' },
  },
  positionals: 1,
});
const [pattern = ''] = positionals;
const filesAtOnce = Number(values.jobs);
if (!Number.isInteger(filesAtOnce) || filesAtOnce < 1)
  wrongUsage(`--jobs takes a whole number from 1, not "${values.jobs}"`, usage);

const isWhole = pattern === '' && values.case === undefined;
const lastRunPath = join(root, 'build', 'last-faults.json');
if (values.rerun && isWhole) wrongUsage('--rerun needs a PATTERN or --case', usage);
if (values.rerun && !existsSync(lastRunPath))
  wrongUsage('--rerun needs a full run in this clone first', usage);

installDependencies();
compile();
build();
const programs = await Programs.prepare(['servers', 'faults']);
const paceOf = measurePace();
programs.useCurrentNode();
const server = await programs.currentServer(values.bin);
const versions = describeVersions(programs.used);
console.log(`== ${versions}`);
keepServersInMemory();

/** The order of the report, from simple faults to combined ones. */
const order =
  'cuts five-hosts zones links freezes workers standbys held-up-replay clocks resources saturation busy-master production stay-up no-successor cpu-limit permit-ends useless-master name-lookups disks power-cuts double-faults second-faults torn-promotion sync-off gate one-address nine-hosts'.split(
    ' ',
  );
const place = ({ name }) => [...order, basename(name)].indexOf(basename(name));
const jobs = jobsIn('faults', pattern).sort((a, b) => place(a) - place(b));
if (jobs.length === 0)
  wrongUsage(`no file has "${pattern}" in its path; the files are ${order.join(', ')}`, usage);
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-faults-'));
const recordsPathOf = ({ name }) => join(folder, basename(name));
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));

const began = Date.now();
const environment = {
  ...server?.environment,
  PGKEEPER_FAULT_CASE: values.case ?? '',
  ...paceOf(1),
};
const ready = jobs.flatMap((job) =>
  withEnvironment([job], { ...environment, PGKEEPER_FAULT_RECORDS: recordsPathOf(job) }),
);
const alone = ready.filter((job) => filesAtOnce === 1 || isHeavyFault(job));
const together = ready.filter((job) => !alone.includes(job));
const timeoutMs = 20 * minute;
await round(`faults on real hosts, ${filesAtOnce} files at a time`, together, {
  concurrency: filesAtOnce,
  timeoutMs,
});
await round('faults on real hosts', alone, { concurrency: 1, timeoutMs });
const records = jobs
  .map(recordsPathOf)
  .filter(existsSync)
  .flatMap((path) => readFileSync(path, 'utf8').trim().split('\n'))
  .map((line) => JSON.parse(line));
if (records.length === 0 && values.case !== undefined && total.failed === 0)
  wrongUsage(`no case has "${values.case}" in its name`, usage);
if (values.records !== undefined)
  writeFileSync(values.records, records.map((record) => `${JSON.stringify(record)}\n`).join(''));
const minutes = Math.round((Date.now() - began) / minute);
const present = { records, minutes, filesAtOnce, failedTests, knownFailures };
const wholeFiles = values.case === undefined ? jobs.map(({ title }) => title) : [];
const run = values.rerun
  ? withRerun(JSON.parse(readFileSync(lastRunPath, 'utf8')), present, wholeFiles)
  : present;
const page = renderPage(run.records, run);
if ((isWhole || values.rerun) && records.some(({ measured }) => measured !== null)) {
  writeFileSync(lastRunPath, JSON.stringify(run));
  writeFileSync(join(root, 'docs', 'internals', 'faults.md'), page);
} else console.log(`\n${page}`);
finish([`Tested with ${versions}.`, ...programs.advice()]);
