// `npm run faults [-- PATTERN]`: runs the fault suite on real servers. Each server has its own network
// namespace, so this needs root. A full run writes docs/faults.md. A run with PATTERN or --case does not.
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { pageOf } from './fault-page.mjs';
import { keepServersInMemory } from './memory-folder.mjs';
import { measurePace } from './pace.mjs';
import { filesIn, finish, minute, round, total } from './rounds.mjs';
import { anyServer, build, compile, installDependencies, root } from './setup.mjs';

const usage = `npm run faults [-- [PATTERN] [options]]   (root only)
  PATTERN          run only the files of test/faults whose path contains it
                   (default: run all, and write docs/faults.md)
  --case TEXT      run only the cases whose name in docs/faults.md contains TEXT
  --bin DIR        use the PostgreSQL programs in DIR
  --records FILE   save the measurements and all events as JSON lines`;
const { values, positionals } = readArguments({
  usage,
  options: { case: { type: 'string' }, bin: { type: 'string' }, records: { type: 'string' } },
  positionals: 1,
});
const [pattern = ''] = positionals;

installDependencies();
const programs = values.bin ?? (await anyServer());
compile();
build();
keepServersInMemory();
const paceOf = measurePace();

/** The order of the report, from simple faults to combined ones. */
const order =
  'cuts five-hosts links freezes workers standbys held-up-replay clocks resources saturation disks double-faults sync-off gate one-address'.split(
    ' ',
  );
const place = (file) => [...order, basename(file, '.test.js')].indexOf(basename(file, '.test.js'));
const files = filesIn('faults', pattern).sort((a, b) => place(a) - place(b));
if (files.length === 0)
  wrongUsage(`no file has "${pattern}" in its path; the files are ${order.join(', ')}`, usage);
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-faults-'));
const recordsPath = join(folder, 'records');
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));

const began = Date.now();
for (const file of files) {
  await round(basename(file, '.test.js'), [file], {
    concurrency: 1,
    environment: {
      ...(programs !== null && { PGKEEPER_TEST_BIN: programs }),
      PGKEEPER_FAULT_RECORDS: recordsPath,
      PGKEEPER_FAULT_CASE: values.case ?? '',
      ...paceOf(1),
    },
    timeoutMs: 20 * minute,
  });
}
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
  writeFileSync(join(root, 'docs', 'faults.md'), page);
else console.log(`\n${page}`);
finish();
