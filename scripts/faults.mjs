// `npm run faults [-- PATTERN]`: runs the fault suite on real servers. Each server has its own network
// namespace, so this needs root. A full run writes docs/internals/faults.md. A run with PATTERN or --case does not.
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { pageOf } from './fault-page.mjs';
import { build, compile, installDependencies, root } from './setup.mjs';
import { jobsIn, withEnvironment } from './tests/jobs.mjs';
import { keepServersInMemory } from './tests/memory-folder.mjs';
import { measurePace } from './tests/pace.mjs';
import { Programs } from './tests/programs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { finish, total } from './tests/summary.mjs';

const usage = `npm run faults [-- [PATTERN] [options]]   (root only)
  PATTERN          run only the files of test/faults whose path contains it
                   (default: run all, and write docs/internals/faults.md)
  --case TEXT      run only the cases whose name in docs/internals/faults.md contains TEXT
  --bin DIR        use the PostgreSQL programs in DIR
  --records FILE   save the measurements and all events as JSON lines`;
const { values, positionals } = readArguments({
  usage,
  options: { case: { type: 'string' }, bin: { type: 'string' }, records: { type: 'string' } },
  positionals: 1,
});
const [pattern = ''] = positionals;

installDependencies();
compile();
build();
const programs = await Programs.prepare(['servers', 'faults']);
const server = await programs.mainServer(values.bin);
keepServersInMemory();
const paceOf = measurePace();

/** The order of the report, from simple faults to combined ones. */
const order =
  'cuts five-hosts links freezes workers standbys held-up-replay clocks resources saturation disks power-cuts double-faults sync-off gate one-address'.split(
    ' ',
  );
const place = ({ name }) => [...order, basename(name)].indexOf(basename(name));
const jobs = jobsIn('faults', pattern).sort((a, b) => place(a) - place(b));
if (jobs.length === 0)
  wrongUsage(`no file has "${pattern}" in its path; the files are ${order.join(', ')}`, usage);
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-faults-'));
const recordsPath = join(folder, 'records');
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));

const began = Date.now();
const environment = {
  ...server?.environment,
  PGKEEPER_FAULT_RECORDS: recordsPath,
  PGKEEPER_FAULT_CASE: values.case ?? '',
  ...paceOf(1),
};
await round('faults on real hosts', withEnvironment(jobs, environment), {
  concurrency: 1,
  timeoutMs: 20 * minute,
});
const records = existsSync(recordsPath)
  ? readFileSync(recordsPath, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  : [];
if (records.length === 0 && values.case !== undefined && total.failed === 0)
  wrongUsage(`no case has "${values.case}" in its name`, usage);
if (values.records !== undefined)
  writeFileSync(values.records, records.map((record) => `${JSON.stringify(record)}\n`).join(''));
const minutes = Math.round((Date.now() - began) / minute);
const page = pageOf(records, { minutes, failed: total.failed });
if (pattern === '' && values.case === undefined && records.some(({ measured }) => measured !== null))
  writeFileSync(join(root, 'docs', 'internals', 'faults.md'), page);
else console.log(`\n${page}`);
finish(programs.advice());
