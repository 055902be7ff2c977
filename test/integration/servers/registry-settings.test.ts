/** pgkeeper reads configuration files and their values as a real server does. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import fc from 'fast-check';
import type pg from 'pg';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import { readServerFacts } from '../../../src/cluster/polls/server-facts.js';
import { parseStandbyNames } from '../../../src/core/formats/standby-names.js';
import { readDesiredSync } from '../../../src/postgres/voting/questions.js';
import { readConfigurationFile } from '../../../src/process/configuration-file.js';
import { bytesOfText, shellCommandOf } from '../../../src/process/raw-text.js';
import { readServerSettings } from '../../../src/settings/server-source.js';
import { parseDuration } from '../../../src/text/duration.js';
import { parseBoolean, parseInteger, parseList, parseSize } from '../../../src/text/setting-values.js';
import { pgkeeper } from '../../support/command-line.js';
import { RegistryServers } from '../../support/registry-servers.js';
import { contextOf } from '../../support/session-context.js';

const servers = new RegistryServers();
let client: pg.Client;

/** Each character of `bytes` is one byte of the file. */
function write(name: string, bytes: string): string {
  const path = join(servers.master.dataDirectory, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, bytes, 'latin1');
  return path;
}

before(async () => {
  await servers.create(['n1']);
  appendFileSync(join(servers.master.dataDirectory, 'postgresql.conf'), "include_if_exists 'extra.conf'\n");
  client = await servers.master.connect();
});
after(async () => {
  await client.end();
  await servers.remove();
});

test('lines, escapes, bytes and includes are read as the server reads them, in any database encoding', async () => {
  write('sub/first.conf', "x.nested = 1\nInclude '../second.conf'\n");
  write('second.conf', 'x.nested = 2');
  for (const name of ['b.conf', 'B.conf', '_.conf', '.hidden.conf', 'c.CONF', 'folder.conf/d.conf'])
    write(`dir/${name}`, `x.from = '${name}'\n`);
  const lines = [
    ...[`X.MixedCase = Plain`, 'x.tight=1', `x.bare'v'`, 'x.sign+5', '\tx.tab\t-5kB\r', 'x.hex 0x1F#note'],
    ...[
      'x.path = a/b:c-d.e',
      'x.real = -.5e3',
      `x.empty = ''`,
      `x.hash = 'a # b' # c`,
      `x.quotes = 'a''b\\'c"d'`,
    ],
    ...[
      String.raw`x.escapes = '\b\f\n\r\t\\\q\8\1011'`,
      String.raw`x.utf8 = '\303\244'`,
      String.raw`x.wrap = '\501'`,
    ],
    ...[String.raw`x.zero = 'a\0b'`, `x.latin = 'gr\xfc\xdf \xc3\xa4'`, 'x.n\xc3\x84me = \xc3\xa0', '# \xe4'],
    ...[`INCLUDE = 'sub/first.conf'`, `include_dir dir`, `include_if_exists 'second.conf/none'`],
  ];
  const { entries, problems } = readConfigurationFile(write('extra.conf', lines.join('\n')));
  assert.deepEqual(problems, []);
  assert.equal(entries.length, 22);
  await client.query(`create database latin template template0 encoding 'LATIN1'`);
  for (const database of ['postgres', 'latin']) {
    const seen = await readServerSettings(servers.master.conninfo('postgres', database), 10_000);
    const ofServer = seen.lines.filter(({ name }) => name.startsWith('x.'));
    const comparable = (list: typeof entries) => list.map(({ name, value, line }) => [name, value, line]);
    assert.deepEqual(comparable(entries), comparable(ofServer));
  }
  const found = (name: string) => entries.find((entry) => entry.name === name)?.value ?? '';
  assert.equal(found('x.utf8'), 'ä');
  assert.equal(bytesOfText(found('x.latin')).toString('latin1'), 'gr\xfc\xdf \xc3\xa4');
  const printed = execFileSync('/bin/sh', ['-c', shellCommandOf(`printf %s '${found('x.latin')}'`)]);
  assert.equal(printed.toString('latin1'), 'gr\xfc\xdf \xc3\xa4');
});

/** The value that the server gives one of its own parameters, in its base unit; null if it refuses the text. */
async function serverValue(name: string, text: string): Promise<string | null> {
  await client.query('begin');
  try {
    await client.query('select set_config($1, $2, true)', [name, text]);
    return (await client.query('select setting from pg_settings where name = $1', [name])).rows[0].setting;
  } catch {
    return null;
  } finally {
    await client.query('rollback');
  }
}

test('booleans, integers, sizes and durations have the values that the server gives them', async () => {
  const durationMs = (text: string) => {
    const parsed = parseDuration(text);
    return parsed.kind === 'duration' ? parsed.ms : null;
  };
  const kilobytes = (text: string) => (parseSize(text) === null ? null : Number(parseSize(text)) / 1024);
  const onOrOff = (text: string) => (parseBoolean(text) === null ? null : parseBoolean(text) ? 'on' : 'off');
  const durations = '5s|1.5 min|+2h|1e3ms|0x10s|010s|.5d|5.s|5S|5sec|s|1 2s';
  for (const [name, read, texts] of [
    ['enable_sort', onOrOff, 'on|ON|o|of|OFF|t|Tr|true|truer|fal|y|ye|n|No|1|0|01|2|'],
    ['geqo_pool_size', parseInteger, '3|+3| 3 |0x1f|0X1F|010|1e2|2.5|3.5|2.6|3s|1_000|three|'],
    ['temp_file_limit', kilobytes, '1.5GB|30.1GB|512 MB|2048B|0x10MB|1e1kB|1TB|1gb|1KB|GB'],
    ['vacuum_cost_delay', durationMs, '250us|1.5ms|0.0105s'],
    ['deadlock_timeout', durationMs, `${durations}|1.01min`],
  ] as const) {
    for (const text of texts.split('|'))
      assert.equal(read(text)?.toString() ?? null, await serverValue(name, text), `${name} = '${text}'`);
  }
  for (const text of durations.split('|')) {
    await client.query(`select set_config('x.duration', $1, false)`, [text]);
    const { rows } = await client.query(`select pgkeeper.setting_ms('x.duration', null) as ms`);
    assert.deepEqual(rows, [{ ms: durationMs(text) }], text);
  }
});

test('a list has the items that the server finds in it', async () => {
  await client.query(`create schema "a, b"; create schema "c""d"; create schema e`);
  const list = ' "a, b" ,e , "c""d"';
  const { rows } = await client.query(
    `select set_config('search_path', $1, true), current_schemas(false)::text[] as items`,
    [list],
  );
  assert.deepEqual(parseList(list), rows[0].items);
});

test('synchronous_standby_names is valid exactly if the server accepts it, and SQL finds the same names', async () => {
  const pieces = [
    'n1',
    'N2',
    '"a b"',
    '"a""b"',
    '"any"',
    '"("',
    '")"',
    'First',
    'aNy',
    '*',
    '0',
    '1',
    'ä',
    '😀',
    'a$',
  ];
  const piece = fc.constantFrom(...pieces, ...' ,,()"\t-\u00a0');
  const start = fc.constantFrom('', '', 'ANY 1 (', 'first 2(', '1 (', 'any 1 ');
  const generated = fc
    .tuple(start, fc.array(piece, { maxLength: 3 }))
    .map(([first, rest]) => first + rest.join('') + (first.includes('(') ? ')' : ''));
  let valid = 0;
  for (const text of ['ANY 1', ' ', 'any 1 (first)', ...fc.sample(generated, { numRuns: 400, seed: 1 })]) {
    const { code } = await client
      .query(`alter system set synchronous_standby_names = ${client.escapeLiteral(text)}`)
      .then(
        () => ({ code: null }),
        (error: { code: string }) => error,
      );
    const parsed = parseStandbyNames(text);
    assert.equal(parsed.kind === 'parsed', code === null, JSON.stringify(text));
    if (parsed.kind !== 'parsed') continue;
    valid += 1;
    const { rows } = await client.query('select name from pgkeeper.wished_names($1) order by place', [text]);
    assert.deepEqual(
      rows.map(({ name }) => name),
      parsed.value.names,
      JSON.stringify(text),
    );
  }
  await client.query('alter system reset synchronous_standby_names');
  assert.ok(valid > 50, `${valid} were valid`);
});

test('the last synchronous_standby_names in the files counts, in any letter case', async () => {
  write(
    'extra.conf',
    "synchronous_standby_names = 'ANY 1 (a, b)'\nSynchronous_Standby_Names = 'ANY 2 (a, b)'\n",
  );
  const desiredSync = await readDesiredSync(contextOf(client));
  assert.equal(desiredSync.kind === 'desired-sync' && desiredSync.file, 'ANY 2 (a, b)');
  assert.equal((await readServerFacts(client, 'n1')).syncWish, 'ANY 2 (a, b)');
});

test('check names every misspelt line and variable, with the right spelling', async () => {
  write(
    'extra.conf',
    "PGKeeper.quorum = 'strict'\npg_keper.priority = 0\nother.priority = 1\npg_keeper.lost_wal_limit = '1.5GB'\n",
  );
  const config = write('own.conf', 'PGKEEPER_QUORUM=strict\npgkeeper.priority = 0\n');
  const { out } = await pgkeeper(['check', '--json', '--config', config, '-d', servers.master.conninfo()], {
    PG_KEEPER_FENCING_COMMAND: 'true',
    PGKEEPER_FENCE_COMMAND: 'true',
    PGKEEPER_LOG_LEVEL: 'warn',
    PGKEEPER_OLD_MASTER: 'n2',
  });
  const found = (JSON.parse(out) as { findings: Finding[] }).findings
    .filter(({ topic }) => topic === 'settings')
    .map(({ level, text }) => `${level}: ${text.replace(`${servers.master.dataDirectory}/`, '')}`);
  assert.deepEqual(found, [
    'warning: own.conf line 1: pgkeeper_quorum is ignored; do you mean pg_keeper.quorum?',
    'warning: own.conf line 2: pgkeeper.priority is ignored; do you mean pg_keeper.priority?',
    'warning: extra.conf line 1: pgkeeper.quorum is ignored; do you mean pg_keeper.quorum?',
    'warning: extra.conf line 2: pg_keper.priority is ignored; do you mean pg_keeper.priority?',
    'warning: the environment variable PG_KEEPER_FENCING_COMMAND is ignored; do you mean PGKEEPER_FENCING_COMMAND?',
    'warning: the environment variable PGKEEPER_FENCE_COMMAND is ignored; do you mean PGKEEPER_FENCING_COMMAND?',
  ]);
});

test('a conninfo with a blank in its password is refused without any part of the password', async () => {
  const { code, out, err } = await pgkeeper(['worker', '--node-name', 'n1'], {
    PGKEEPER_CONNINFO: `${servers.master.conninfo()} password=ab hush`,
  });
  assert.notEqual(code, 0);
  assert.match(out + err, /missing "="/);
  assert.doesNotMatch(out + err, /hush/);
});
