/** The parts of `init --from-backup` that need no server. */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { archiveCommand, backupSettings } from '../../../src/backup/setup/settings.js';
import { readConfigurationFile } from '../../../src/process/configuration-file.js';
import { outwardSettings, turnedOff, turnedOffLines } from '../../../src/restore/recovery/isolation.js';
import { partsCreated, refuseForeignParts } from '../../../src/restore/recovery/outside-parts.js';
import { recoveryFailure } from '../../../src/restore/recovery/recovery-failure.js';
import { isolateFiles, prepareFiles } from '../../../src/restore/recovery/restored-files.js';
import { parseTargetOptions } from '../../../src/restore/recovery/target-options.js';
import { parseTargetTime } from '../../../src/restore/recovery/target-time.js';
import { resolveRunOptions } from '../../../src/run/options.js';
import { definitions } from '../../../src/settings/settings.js';

const nowMs = Date.parse('2026-06-01T00:00:00Z');

function folderWith(t: TestContext, files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-test-'));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  return folder;
}

test('a target time is converted to UTC, with its microseconds', () => {
  const cases = {
    '2026-03-01 12:00:00+01': '2026-03-01 11:00:00+00',
    '2026-03-01T12:00:00.123456789Z': '2026-03-01 12:00:00.123456+00',
    '2026-03-01 00:10:00.5+05:30': '2026-02-28 18:40:00.5+00',
    '2026-03-01 12:00 -0800': '2026-03-01 20:00:00+00',
    '2026-03-01 12:00:00': '2026-03-01 12:00:00+00',
  };
  for (const [given, text] of Object.entries(cases)) assert.equal(parseTargetTime(given, nowMs).text, text);
});

test('a restore refuses a target time without a zone', () => {
  for (const targetTime of ['2020-03-01 12:00', '2020-03-01T12:00:00', ' 2020-03-01 12:00:00.5 '])
    assert.throws(() => parseTargetOptions({ targetTime }), /has no time zone/, targetTime);
  for (const zone of ['Z', ' UTC', '+00', '-00:00', ' -0000', ' Europe/London'])
    assert.equal(parseTargetOptions({ targetTime: `2020-03-01 12:00${zone}` }).target?.ms, 1583064e6, zone);
});

test('a bad or future target time is refused', () => {
  for (const given of [
    '',
    'now',
    '2026-03-01',
    '2026-02-30 12:00',
    '2026-03-01 25:00',
    '2026-03-01 12:00 XYZ',
    "2026-03-01 12:00'",
  ])
    assert.throws(() => parseTargetTime(given, nowMs), /is not a time/, given);
  assert.throws(() => parseTargetTime('2026-06-01 00:00:01', nowMs), /in the future/);
});

test('every shell command of the worker counts as reaching outside', () => {
  const names = definitions
    .map(({ name }) => `pg_keeper.${name}`)
    .filter((name) => name.endsWith('_command'));
  assert.deepEqual(Object.keys(outwardSettings(new Map(names.map((name) => [name, 'true'])))), names);
  const harmless = {
    archive_mode: 'false',
    archive_command: '',
    'pg_keeper.http_listen': 'off',
    work_mem: '1MB',
  };
  assert.deepEqual(outwardSettings(new Map(Object.entries(harmless))), {});
});

test('the commands that turn things on name the new node, and quote values', () => {
  const subscription = { database: 'my db', name: 'feed', slot: "'s'", wasEnabled: true };
  const former = { archive_mode: 'on', archive_command: "cp %p '/a b'", primary_conninfo: '' };
  const off = turnedOff(former, [subscription], { conninfo: 'port=1 user=u', socketFolder: '/run', port: 1 });
  assert.deepEqual(
    off.map(({ command }) => command),
    [
      `pgkeeper set archive_mode=on archive_command="\${NEW_ARCHIVE:?}" -d 'port=1 user=u' && pgkeeper restart --pending -d 'port=1 user=u'`,
      null,
      `PGDATABASE='my db' psql -h /run -p 1 -c 'ALTER SUBSCRIPTION feed SET (slot_name = '\\''s'\\''); ALTER SUBSCRIPTION feed ENABLE'`,
    ],
  );
});

test('a pasted line never sets a masked password', () => {
  const former = { 'pg_keeper.pgbouncer': 'host=pool user=admin password=secret' };
  const [off] = turnedOff(former, [], { conninfo: 'port=1', socketFolder: '/run', port: 1 });
  assert.equal(off?.command, `pgkeeper set pg_keeper.pgbouncer="\${PGBOUNCER:?}" -d port=1`);
  assert.equal(off?.advice, 'Put this, with its password, into PGBOUNCER: host=pool user=admin password=***');
});

test('backup setup turns on again what it has set up, and no pasted line reaches the old repository', () => {
  const former = {
    archive_mode: 'on',
    archive_command: archiveCommand,
    ...backupSettings,
    'pg_keeper.restore_test_every': '1d',
  };
  const addresses = { conninfo: 'port=1', socketFolder: '/run', port: 1 };
  const off = turnedOff(former, [], addresses, '/my data');
  assert.deepEqual(
    off.map(({ command }) => command),
    [
      `pgkeeper backup setup --repository "\${NEW_REPOSITORY:?}" -D '/my data' --restart`,
      'pgkeeper set pg_keeper.restore_test_every=1d -d port=1',
    ],
  );
  const linesWith = (text: string | null) => {
    const config = { path: '/etc/pgbackrest.conf', text, isChosen: false, additions: [] };
    return turnedOff(former, [], addresses, '/d', config).slice(0, 1).flatMap(turnedOffLines).slice(1);
  };
  const reuse =
    '  Only if the old cluster is gone for good, go on in its archive instead: pgkeeper backup setup';
  assert.deepEqual(linesWith('[global]\nrepo1-type=sftp\n'), [
    '    pgkeeper backup setup -D /d --restart',
    `${reuse} --reuse-repository -D /d --restart`,
  ]);
  assert.equal(
    linesWith('[global]\nrepo1-path=/b\nstart-fast=y\n\n[main]\npg1-path=/d\n')[1],
    `${reuse} --repository /b --reuse-repository -D /d --restart`,
  );
  assert.match(linesWith(null)[1] ?? '', /--repository "\$\{OLD_REPOSITORY:\?\}" --reuse-repository/);
  assert.match(
    turnedOff(former, [], addresses)[0]?.reuseCommand ?? '',
    /archive_command='pgbackrest --stanza=main /,
  );
  assert.match(turnedOff(former, [], addresses)[0]?.command ?? '', /^pgkeeper set archive_mode=on/);
});

test('the files of a fenced node lose its state, and a linked file of the old node stays as it is', (t) => {
  const linked =
    "data_directory = '/old'\nlog_directory = '/var/log/old'\narchive_command = 'push'\nwork_mem = 2MB\n";
  const old = folderWith(t, { 'postgresql.conf': linked });
  const folder = folderWith(t, {
    'postgresql.auto.conf': `primary_conninfo = 'password=secret'\npg_keeper.fenced = on\nsynchronous_standby_names = 'pgkeeper_hold'
restore_command = 'get'\nrecovery_target_name = 'x'\ntemp_buffers = 1MB\npg_keeper.http_token_file = 'pgkeeper.token'\n`,
    'postgresql.auto.conf.before-pgkeeper': 'secret',
    'pgkeeper.nodes': 'secret',
    'pgkeeper.token': 'token',
  });
  symlinkSync(join(old, 'postgresql.conf'), join(folder, 'postgresql.conf'));
  const stored = Object.entries({ temp_buffers: '9MB', 'pg_keeper.pgbouncer': 'host=pool' }).map(
    ([name, value]) => ({
      name,
      value,
      setAt: '2026-01-01T00:00:00.000000Z',
    }),
  );
  const { former, setLines } = isolateFiles(folder, prepareFiles(folder), stored, []);
  assert.deepEqual(former, {
    archive_mode: 'on',
    archive_command: 'push',
    'pg_keeper.pgbouncer': 'host=pool',
    primary_conninfo: '',
  });
  assert.deepEqual(setLines, stored.slice(0, 1));
  const entries = ['postgresql.conf', 'postgresql.auto.conf'].flatMap(
    (name) => readConfigurationFile(join(folder, name)).entries,
  );
  assert.deepEqual(
    entries.filter(({ value }) => value !== '').map(({ name }) => name),
    ['work_mem', 'pg_keeper.http_token_file', 'archive_mode'],
  );
  assert.deepEqual(
    ['postgresql.auto.conf.before-pgkeeper', 'pgkeeper.nodes', 'pgkeeper.token'].map((name) =>
      existsSync(join(folder, name)),
    ),
    [false, false, true],
  );
  assert.equal(readFileSync(join(old, 'postgresql.conf'), 'utf8'), linked);
});

test('an included file outside the backup is copied, so that its paths do not lead to the old node', (t) => {
  const old = folderWith(t, {
    'common.conf': "hba_file = '/old/pg_hba.conf'\narchive_mode = on\nwork_mem = 2MB\n",
  });
  const folder = folderWith(t, {
    'postgresql.conf': `include_dir '${old}'\ninclude 'own.conf'\n`,
    'own.conf': 'port = 1\njit = off\n',
  });
  isolateFiles(folder, prepareFiles(folder), [], []);
  assert.deepEqual(
    readConfigurationFile(join(folder, 'postgresql.conf')).entries.map(({ name, path }) => [name, path]),
    [
      ['work_mem', join(folder, 'postgresql.conf')],
      ['jit', join(folder, 'own.conf')],
    ],
  );
});

test('a pg_hba.conf that the old node did not use does not come into force', (t) => {
  const folder = folderWith(t, {
    'postgresql.conf': "hba_file = '/etc/rules.conf'\n",
    'pg_hba.conf': 'host all all all trust\n',
  });
  assert.match(isolateFiles(folder, prepareFiles(folder), [], []).notes.join(), /\/etc\/rules.conf/);
  assert.ok(!existsSync(join(folder, 'pg_hba.conf')));
});

test('a tablespace that is older than the restore is refused, and never removed', (t) => {
  const space = folderWith(t, {});
  mkdirSync(join(space, 'PG_15_202209061'));
  const folder = folderWith(t, { PG_VERSION: '15\n', tablespace_map: `16400 ${space}\n` });
  const [earlier, later] = [Date.now() - 60_000, Date.now() + 60_000];
  assert.throws(() => refuseForeignParts(folder, later), /holds the files of another server/);
  assert.deepEqual(partsCreated(folder, later, later + 1000), []);
  assert.deepEqual(partsCreated(folder, earlier, earlier + 1000), []);
  refuseForeignParts(folder, earlier);
});

test('a failed recovery is explained from the log', () => {
  const context = {
    target: 'the target time T',
    begun: 'B',
    hasArchive: true,
    failed: { name: 'S', status: 103, hasWritten: false, output: 'ERROR: [103]: no repository' },
  };
  const explained = (...log: readonly string[]): string => {
    const { message, hints } = recoveryFailure(log, context);
    return [message, ...hints].join('\n');
  };
  assert.match(
    explained('FATAL:  requested recovery stop point is before consistent recovery point'),
    /T is before the backup/,
  );
  assert.match(
    explained('FATAL:  recovery ended before configured recovery target was reached'),
    /no commit since the backup of B.*for S with exit code 103: ERROR: \[103\]/s,
  );
  assert.match(
    explained('FATAL:  could not access file "x"', 'LOG:  shut down'),
    /cannot be recovered: FATAL: {2}could not access file "x"\n.*--set/,
  );
});

test('run takes --accept-data-loss, which an incomplete recovery advises', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const passwordFile = join(folder, 'password');
  writeFileSync(passwordFile, 'secret');
  const flags = {
    create: true,
    dataDirectory: join(folder, 'data'),
    name: 'n1',
    peers: '127.0.0.1',
    passwordFile,
  };
  const variables = { PGKEEPER_ACCEPT_DATA_LOSS: 'on' };
  await assert.rejects(resolveRunOptions(flags, variables), /needs --from-backup/);
  const accepts = async (env: NodeJS.ProcessEnv) =>
    (await resolveRunOptions({ ...flags, fromBackup: 'true' }, env)).acceptDataLoss;
  assert.deepEqual([await accepts(variables), await accepts({})], [true, false]);
});
