// `npm run faults [-- PATTERN]`: every case of the fault suite on real servers, each on a host of its own (a network namespace, so
// root only). A full run writes docs/faults.md; with PATTERN the files whose path contains it are run, and nothing is written.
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
  PATTERN          the files of test/faults whose path contains it (default: all, and docs/faults.md is written)
  --case TEXT      only the cases whose name contains it, as docs/faults.md has them
  --bin DIR        PostgreSQL's programs in DIR
  --records FILE   keeps there what was measured, with every event, as JSON lines`;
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

/** As a reader wants them: one link, many links, one process, what runs out, several things at once. */
const order =
  'cuts five-hosts links freezes workers standbys held-up-replay clocks resources disks double-faults sync-off'.split(
    ' ',
  );
const place = (file) => [...order, basename(file, '.test.js')].indexOf(basename(file, '.test.js'));
const files = filesIn('faults', pattern).sort((a, b) => place(a) - place(b));
if (files.length === 0)
  wrongUsage(`no file has "${pattern}" in its path; there are ${order.join(', ')}`, usage);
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
const page = pageOf(records, { began, minutes, failed: total.failed });
if (pattern === '' && values.case === undefined && records.some(({ measured }) => measured !== null))
  writeFileSync(join(root, 'docs', 'faults.md'), page);
else console.log(`\n${page}`);
finish();
