/** Which lines of a server's configuration count as lost, and when the commit gate would go with them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linesToPutBack, lostLinesFindings } from '../../../src/cluster/diagnosis/subjects/lost-lines.js';
import { lostLinesRefusal } from '../../../src/cluster/requests/restart/lost-lines.js';
import { parseLine } from '../../../src/process/configuration-file.js';
import { lostLinesOf } from '../../../src/settings/lost-lines/on-server.js';
import { type LineRecord, nextRecord, type ServerFiles } from '../../../src/settings/lost-lines/record.js';

const own = "listen_addresses = 'localhost'\nshared_preload_libraries = 'auto_explain'\n";
const lines = `listen_addresses = '*'
shared_preload_libraries = 'auto_explain, pg_keeper'
pg_keeper.worker_grace = '60s'
pg_keeper.node_name = 'n1'
`;
const block = `# BEGIN pgkeeper\n${lines}# END pgkeeper\n`;
const all = ['listen_addresses', 'shared_preload_libraries', 'pg_keeper.worker_grace', 'pg_keeper.node_name'];
const running = {
  configFile: '/d/postgresql.conf',
  dataDirectory: '/d',
  mayReadConfig: true,
  isGateLoaded: true,
  fromFiles: { listen_addresses: '*', shared_preload_libraries: 'auto_explain, pg_keeper' },
  onCommandLine: [],
};

function filesOf(text: string, others: Readonly<Record<string, string>> = {}): ServerFiles {
  const entries = Object.entries({ 'postgresql.conf': text, ...others }).flatMap(([name, content]) =>
    content.split('\n').flatMap((raw, i) => {
      const line = parseLine(raw);
      return line ? [{ ...line, path: `/d/${name}`, line: i + 1 }] : [];
    }),
  );
  return { dataDirectory: running.dataDirectory, configFile: running.configFile, text, entries };
}

const first = nextRecord(null, filesOf(own + block));
const without = (name: string, text = block): string => text.replace(new RegExp(`^${name} .*\n`, 'm'), '');

/** The outcome must be the same before and after the worker has seen the files. */
function outcome(files: ServerFiles, record: LineRecord = first) {
  const [fresh, later] = [record, nextRecord(record, files)].map((one) => {
    const lost = lostLinesOf({ running, files, record: one }, 'n1');
    return {
      lost: lost?.lines.map(({ name }) => name) ?? [],
      isRefused: lostLinesRefusal([['n1', lost]]) !== null,
    };
  });
  assert.deepEqual(later, fresh);
  return fresh;
}

const cases: readonly (readonly [string, ServerFiles, lost: readonly string[], isRefused?: true])[] = [
  ['nothing has changed', filesOf(own + block), []],
  ['the file is as before init', filesOf(own), all, true],
  ['the file is empty', filesOf(''), all, true],
  [
    'a new file has all the lines, and a list of libraries of its own',
    filesOf(lines.replace('auto_explain, pg_keeper', 'pg_stat_statements')),
    ['shared_preload_libraries'],
    true,
  ],
  ['a value is changed', filesOf(own + block.replace('60s', '30s').replace('*', 'localhost')), []],
  ['the lines are moved into an included file', filesOf(own, { 'conf.d/a.conf': lines }), []],
  ['the marks are removed', filesOf(own + lines), []],
  ['one line is removed', filesOf(own + without('pg_keeper.worker_grace')), ['pg_keeper.worker_grace']],
  ['an older value comes back', filesOf(own + without('listen_addresses')), ['listen_addresses'], true],
  [
    'pgkeeper set replaces a removed line',
    filesOf(own + without('pg_keeper.worker_grace'), { 'pgkeeper.set.conf': 'pg_keeper.worker_grace = 0' }),
    [],
  ],
  ['the gate is taken out of the list', filesOf(own + block.replace(', pg_keeper', '')), [], true],
  ['a later line lacks the gate', filesOf(`${own + block}\nshared_preload_libraries = 'a'`), [], true],
  [
    'an included file lacks the gate',
    filesOf(own + block, { 'conf.d/a.conf': "shared_preload_libraries = 'a'" }),
    [],
    true,
  ],
  [
    'only the list is removed',
    filesOf(own + without('shared_preload_libraries')),
    ['shared_preload_libraries'],
    true,
  ],
  [
    'ALTER SYSTEM has taken the gate out',
    filesOf(own + block, { 'postgresql.auto.conf': "shared_preload_libraries = ''" }),
    [],
    true,
  ],
  [
    'the file is replaced, and the gate is off',
    filesOf("listen_addresses = '*'", { 'pgkeeper.set.conf': 'pg_keeper.gate = off' }),
    all.slice(1),
  ],
  [
    'the file is replaced, the gate is off, and the server would listen elsewhere',
    filesOf(own, { 'pgkeeper.set.conf': 'pg_keeper.gate = off' }),
    all,
    true,
  ],
  [
    'the data are copied for another node',
    filesOf("pg_keeper.node_name = 'n4'\nshared_preload_libraries = 'pg_keeper'"),
    [],
  ],
];
for (const [name, files, lost, isRefused = false] of cases)
  test(name, () => assert.deepEqual(outcome(files), { lost, isRefused }));

test('lines that were moved are lost with their new file', () => {
  const moved = nextRecord(first, filesOf(own, { 'conf.d/a.conf': lines }));
  assert.deepEqual(outcome(filesOf(own), moved), { lost: all, isRefused: true });
  const edited = filesOf(own, { 'conf.d/a.conf': lines.replace(', pg_keeper', ', pgaudit') });
  assert.deepEqual(outcome(edited, moved), { lost: [], isRefused: true });
});

test("the operator's own lines count only if the file was replaced", () => {
  const manual = nextRecord(null, filesOf(lines));
  assert.deepEqual(outcome(filesOf(without('pg_keeper.worker_grace', lines)), manual)?.lost, []);
  assert.deepEqual(outcome(filesOf(without('shared_preload_libraries', lines)), manual), {
    lost: [],
    isRefused: true,
  });
  assert.deepEqual(outcome(filesOf(''), manual), { lost: all.slice(1), isRefused: true });
});

test('a name that the worker now gets as a flag is not lost', () => {
  const files = filesOf(own + without('pg_keeper.node_name'));
  const record = nextRecord(first, files, (name) => name === 'pg_keeper.node_name');
  assert.deepEqual(outcome(files, record)?.lost, []);
});

test('without a record, the running server shows what a restart would lose', () => {
  const lost = lostLinesOf({ running, files: filesOf(''), record: null }, 'n1');
  assert.deepEqual(linesToPutBack(lost ?? assert.fail()), [
    "listen_addresses = '*'",
    "shared_preload_libraries = 'auto_explain, pg_keeper'",
    "pg_keeper.node_name = 'n1'",
  ]);
  assert.notEqual(lostLinesRefusal([['n1', lost]]), null);
});

test('no finding shows a value that may be a secret', () => {
  const secret = { 'pgkeeper.private.conf': "archive_command = 'push --key=s3cret'" };
  const record = nextRecord(null, filesOf(block, secret));
  const fixFor = (text: string) =>
    lostLinesFindings('n1', lostLinesOf({ running, files: filesOf(text), record }, 'n1'), 'check')[0]?.fix ??
    '';
  assert.match(fixFor(block), /^# archive_command: copy its value from \/d\/pgkeeper\.lines\.json$/m);
  assert.match(fixFor(''), /^include_if_exists = 'pgkeeper\.private\.conf'$/m);
  assert.doesNotMatch(fixFor(block) + fixFor(''), /s3cret/);
});

test('a secret from outside the data directory stays out of the record, and its loss is still named', () => {
  const outside = (text: string) => ({ ...filesOf(text), dataDirectory: '/var/data' });
  const record = nextRecord(null, outside(`${block}pg_keeper.fencing_command = 'ipmitool -P s3cret'`));
  assert.doesNotMatch(JSON.stringify(record), /s3cret/);
  const lost = lostLinesOf({ running, files: outside(''), record }, 'n1') ?? assert.fail();
  assert.ok(linesToPutBack(lost).includes('# pg_keeper.fencing_command: set your value again'));
});

test('a line that overrides the gate stays a problem after the restart, until the gate is turned off', () => {
  const levelsWith = (auto: string) => {
    const files = filesOf(own + block, { 'postgresql.auto.conf': auto });
    const lost = lostLinesOf({ running: { ...running, isGateLoaded: false }, files, record: first }, 'n1');
    return lostLinesFindings('n1', lost, 'check').map(({ level }) => level);
  };
  const without = "shared_preload_libraries = 'pg_stat_statements'\n";
  assert.deepEqual(levelsWith(without), ['problem']);
  assert.deepEqual(levelsWith(`${without}pg_keeper.gate = off\n`), []);
});
