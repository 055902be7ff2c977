/** Where a setting may come from, and which source wins. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { lastValue, parseLine, readConfigurationFile } from '../../../src/process/configuration-file.js';
import { localConninfo, readDataDirectory } from '../../../src/process/data-directory.js';
import { loadSettings } from '../../../src/settings/load.js';
import { definitions, environmentName, flagName } from '../../../src/settings/settings.js';
import {
  describeSource,
  entriesOfEnvironment,
  entriesOfFile,
  mergeEntries,
} from '../../../src/settings/sources.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-settings-'));
after(() => rmSync(folder, { recursive: true, force: true }));

function write(path: string, text: string): string {
  const full = join(folder, path);
  mkdirSync(join(full, '..'), { recursive: true });
  writeFileSync(full, text);
  return full;
}

test('lines are read as PostgreSQL reads them', () => {
  const value = (line: string) => parseLine(line)?.value;
  assert.deepEqual(parseLine("pg_keeper.Node_Name = 'n1'  # name"), {
    name: 'pg_keeper.node_name',
    value: 'n1',
  });
  assert.equal(value('port 5433'), '5433');
  assert.equal(value('port=5433'), '5433');
  assert.equal(value("a.b'quoted'"), 'quoted');
  assert.equal(value("a = 'it''s'"), "it's");
  assert.equal(value("a = 'it\\'s \\\\ \\101\\n'"), "it's \\ A\n");
  assert.equal(value("a = 'x # y'"), 'x # y');
  assert.equal(parseLine('   # comment'), null);
  assert.equal(parseLine(''), null);
  assert.equal(parseLine("a = 'open"), undefined);
  assert.equal(parseLine('a = b c'), undefined);
});

test('includes are followed, folders in the order of their names, and the last value wins', () => {
  const main = write(
    'inc/main.conf',
    "a = 1\ninclude 'more.conf'\ninclude_dir 'd'\ninclude_if_exists 'absent.conf'\n",
  );
  write('inc/more.conf', 'a = 2\nb = 1\n');
  write('inc/d/20.conf', 'a = 4\n');
  write('inc/d/10.conf', 'a = 3\n');
  write('inc/d/.hidden.conf', 'a = 9\n');
  write('inc/d/readme.txt', 'a = 9\n');
  const { entries, problems } = readConfigurationFile(main);
  assert.deepEqual(problems, []);
  assert.equal(lastValue(entries, 'a'), '4');
  assert.equal(lastValue(entries, 'b'), '1');
});

test('a missing file, a broken line and an include loop are reported with their location', () => {
  const main = write('loop.conf', "include 'loop.conf'\n???\ninclude 'absent.conf'\n");
  const { problems } = readConfigurationFile(main);
  assert.ok(problems.some((problem) => /included too deep/.test(problem)));
  assert.ok(problems.some((problem) => /loop\.conf line 2: not of the form/.test(problem)));
  assert.ok(problems.some((problem) => /absent\.conf: it does not exist/.test(problem)));
});

test('the original pg_keeper’s setting names are aliases', () => {
  const path = write('old.conf', 'pg_keeper.keepalives_time = 2\npg_keeper.keepalives_count = 4\n');
  const { entries, unknown } = entriesOfFile(readConfigurationFile(path).entries, 'file');
  assert.deepEqual(unknown, []);
  assert.deepEqual(
    entries.map(({ name, text }) => [name, text]),
    [
      ['keepalive_time', '2'],
      ['keepalive_count', '4'],
    ],
  );
});

test('unknown settings are reported with the closest known name, but pgkeeper’s internal ones are not', () => {
  const path = write(
    'typo.conf',
    'pg_keeper.keepalive_tme = 1\npg_keeper.fenced = on\nkeepalive_count = 3\nport = 1\n',
  );
  const { entries } = readConfigurationFile(path);
  const asFile = entriesOfFile(entries, 'file').unknown;
  assert.match(asFile[0] ?? '', /line 1.*keepalive_tme.*do you mean pg_keeper\.keepalive_time\?/);
  assert.match(asFile[1] ?? '', /line 3: write pg_keeper\.keepalive_count instead/);
  assert.equal(asFile.length, 2);
  assert.equal(entriesOfFile(entries, 'server').unknown.length, 1, 'PostgreSQL’s own settings are ignored');
});

test('later sources win, and each value records its source', () => {
  const merged = mergeEntries([
    [{ name: 'priority', text: '1', source: { kind: 'file', path: 'f', line: 3 } }],
    entriesOfEnvironment({ PGKEEPER_PRIORITY: '2', PGKEEPER_EVENT: 'x' }),
    [{ name: 'quorum', text: 'strict', source: { kind: 'flag', flag: '--quorum' } }],
  ]);
  assert.equal(merged.get('priority')?.text, '2');
  const sourceOf = (name: 'priority' | 'quorum' | 'log_level') => {
    const entry = merged.get(name);
    return entry === undefined ? null : describeSource(entry.source);
  };
  assert.equal(sourceOf('priority'), 'PGKEEPER_PRIORITY');
  assert.equal(sourceOf('quorum'), '--quorum');
  assert.equal(sourceOf('log_level'), 'default');
});

test('every setting has a unique name, and matching variable and flag names', () => {
  const names = definitions.flatMap(({ name, aliases }) => [name, ...(aliases ?? [])]);
  assert.equal(new Set(names).size, names.length);
  assert.equal(environmentName('keepalive_time'), 'PGKEEPER_KEEPALIVE_TIME');
  assert.equal(flagName('keepalive_time'), 'keepalive-time');
  assert.ok(definitions.every(({ meaning }) => meaning.length > 10));
});

function dataDirectory(name: string, conf: string, auto = ''): string {
  write(`${name}/PG_VERSION`, '15\n');
  write(`${name}/postgresql.conf`, conf);
  write(`${name}/postgresql.auto.conf`, auto);
  return join(folder, name);
}

test('the server’s socket and port are read from its data directory', () => {
  const path = dataDirectory('plain', "port = 5544\nunix_socket_directories = '/run/a, /run/b'\n");
  const directory = readDataDirectory(path);
  assert.equal(localConninfo(directory), 'host=/run/a port=5544');
});

test('without sockets localhost is used, and postmaster.pid overrides the configuration', () => {
  const path = dataDirectory('running', "port = 5544\nunix_socket_directories = ''\n");
  const down = readDataDirectory(path);
  assert.equal(localConninfo(down), 'host=localhost port=5544');
  write('running/postmaster.pid', '123\n/data\n1700000000\n6001\n/tmp/sock\n*\n');
  assert.equal(localConninfo(down), 'host=/tmp/sock port=6001');
});

test("Debian's configuration folder leads to the data directory, and the data directory to the configuration", () => {
  const data = join(folder, 'debian-data');
  const conf = write('debian-etc/postgresql.conf', `data_directory = '${data}'\nport = 5999\n`);
  write('debian-data/PG_VERSION', '15\n');
  write(
    'debian-data/postmaster.opts',
    `/usr/lib/postgresql/15/bin/postgres "-D" "${data}" "-c" "config_file=${conf}"\n`,
  );
  for (const given of [data, join(folder, 'debian-etc')]) {
    const directory = readDataDirectory(given);
    assert.equal(directory.path, data);
    assert.equal(lastValue(directory.contents.entries, 'port'), '5999');
  }
});

test('a folder that is not a data directory is named in the error', () => {
  assert.throws(() => readDataDirectory(join(folder, 'nowhere')), /nowhere is not a data directory/);
});

test('while the server is down its files are read, and flags still win', async () => {
  const path = dataDirectory(
    'down',
    `port = 1\nunix_socket_directories = '${folder}'\npg_keeper.node_name = 'n7'\npg_keeper.priority = 5\n`,
    "pg_keeper.priority = '6'\n",
  );
  const loaded = await loadSettings({
    configFile: null,
    env: { PGDATA: path },
    flags: [{ name: 'keepalive_time', text: '1s', source: { kind: 'flag', flag: '--keepalive-time' } }],
    timeoutMs: 500,
  });
  assert.deepEqual(loaded.problems, []);
  assert.equal(loaded.server.kind, 'files');
  assert.equal(loaded.settings?.nodeName, 'n7');
  assert.equal(loaded.settings?.priority, 6, 'postgresql.auto.conf is read last');
  assert.equal(loaded.settings?.keepaliveTimeMs, 1000);
  assert.equal(loaded.settings?.dataDirectory, path);
  assert.equal(loaded.ownConninfo, `host=${folder} port=1`);
});

const fence = { name: 'fencing_command', text: 'fence', source: { kind: 'session' } } as const;
const longer = {
  name: 'keepalive_time',
  text: '9s',
  source: { kind: 'server', path: 'conf', line: 1 },
} as const;

test('the settings last read from the server apply until it answers again', async () => {
  const heard = { entries: [fence, longer], dataDirectory: '/data' };
  const flags = [
    { name: 'conninfo', text: `host=${folder} port=2`, source: { kind: 'flag', flag: '-h' } },
    { name: 'node_name', text: 'n7', source: { kind: 'flag', flag: '--node-name' } },
  ] as const;
  const loaded = await loadSettings({ configFile: null, env: {}, flags, timeoutMs: 500, heard });
  assert.equal(loaded.server.kind, 'none');
  assert.equal(loaded.settings?.fencingCommand, 'fence');
  assert.equal(loaded.settings?.keepaliveTimeMs, 9000);
  assert.equal(loaded.settings?.dataDirectory, '/data');
});

test('the server’s files override remembered settings, as far as they are readable', async () => {
  const heard = { entries: [fence, longer], dataDirectory: null };
  const load = (conf: string) => {
    const env = { PGDATA: dataDirectory('heard', `port = 1\npg_keeper.node_name = 'n7'\n${conf}`) };
    return loadSettings({ configFile: null, env, flags: [], timeoutMs: 500, heard });
  };
  const whole = await load('');
  assert.equal(whole.server.kind, 'files');
  assert.equal(whole.settings?.fencingCommand, 'fence', 'given on the command line of the server');
  assert.equal(whole.settings?.keepaliveTimeMs, 5000, 'the line was removed');
  const torn = await load("include 'nowhere.conf'\npg_keeper.keepalive_count = 4\n");
  assert.equal(torn.settings?.keepaliveTimeMs, 9000, 'the line may be in the missing file');
  assert.equal(torn.settings?.keepaliveCount, 4);
});

test('without a server or data directory, only the given values are known', async () => {
  const loaded = await loadSettings({
    configFile: null,
    env: {},
    flags: [{ name: 'conninfo', text: `host=${folder} port=2`, source: { kind: 'flag', flag: '-h' } }],
    timeoutMs: 500,
  });
  assert.equal(loaded.server.kind, 'none');
  assert.equal(loaded.settings, null);
  assert.equal(loaded.dataDirectory, null);
});
