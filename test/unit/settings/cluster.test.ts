/** The parts of `pgkeeper set` on a node: which names and values it takes, and how it edits the files. */
import assert from 'node:assert/strict';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { lastValue, readConfigurationFile } from '../../../src/process/configuration-file.js';
import { canonicalName, changeProblems } from '../../../src/settings/cluster/names.js';
import { keepAsPlainSettings } from '../../../src/settings/cluster/plain-settings.js';
import { parseReport } from '../../../src/settings/cluster/report.js';
import {
  formatSetFile,
  hideSetFile,
  includeSetFile,
  parseSetFile,
  removeOverrides,
  setFileOf,
  unappliedRows,
  writeSetFile,
} from '../../../src/settings/cluster/set-file.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-set-'));
after(() => rmSync(folder, { recursive: true }));

const [earlier, later] = ['2026-01-01T00:00:00.000001Z', '2026-01-01T00:00:00.000002Z'];

test('names and values that no cluster can take are refused with the reason', () => {
  for (const [name, value, reason] of [
    ['port', '5433', /belongs to one node/],
    ['pg_keeper.node_name', 'a', /belongs to one node/],
    ['primary_conninfo', '', /managed by pgkeeper/],
    ['include', 'other.conf', /not the name of a setting/],
    ["a = 'b'\nc", '1', /not the name of a setting/],
    ['pg_keeper.qorum', 'strict', /no setting.*pg_keeper\.quorum/],
    ['pgkeeper.quorum', 'strict', /write pg_keeper\.quorum/],
    ['wal_level', 'Minimal', /no replication/],
    ['shared_preload_libraries', 'a,,b', /list of libraries/],
    ['hot_standby', 'false', /must stay on/],
    ['archive_command', 'a\nb', /one line/],
    ['pg_keeper.pgbouncer', 'host=a password=secret', /has a password/],
    ['archive_command', 'PGPASSWORD=secret backup %p', /has a password/],
    ['pg_keeper.after_command', 'curl https://user:secret@example.org/', /has a password/],
  ] as const)
    assert.match(changeProblems({ [name]: value }).join(), reason);
  assert.deepEqual(
    changeProblems({ shared_preload_libraries: 'a, "b c"', wal_level: null, 'pg_keeper.quorum': 'strict' }),
    [],
  );
  assert.deepEqual(changeProblems({ archive_command: 'PGPASSWORD="$(cat /etc/secret)" backup %p' }), []);
  assert.equal(canonicalName('PG_Keeper.Keepalives_Time'), 'pg_keeper.keepalive_time');
});

test('the file keeps any value, each reset and each time', () => {
  const lines = [
    { name: 'archive_command', value: "cp '%p' \\ # é", setAt: earlier },
    { name: 'search_path', value: '', setAt: earlier },
    { name: 'work_mem', value: null, setAt: later },
  ];
  assert.deepEqual(parseSetFile(formatSetFile(lines)), lines);
});

test('a standby does not go back to an older value before it has replayed the time of its own', () => {
  const old = { name: 'work_mem', value: '1MB', setAt: earlier };
  const recent = { name: 'work_mem', value: '2MB', setAt: later };
  assert.deepEqual(unappliedRows([recent], [old], ''), [recent]);
  assert.deepEqual(unappliedRows([recent], [recent], null), []);
  assert.deepEqual(unappliedRows([old], [recent], earlier), []);
  // The newer change was lost in a failover.
  assert.deepEqual(unappliedRows([old], [recent], later), [old]);
  assert.deepEqual(unappliedRows([old], [recent], null), [old]);
});

test('the include line is added once, and again when a change must win over later lines', async () => {
  const config = join(folder, 'postgresql.conf');
  const inForce = () => lastValue(readConfigurationFile(config).entries, 'work_mem');
  writeFileSync(config, 'work_mem = 1MB', { mode: 0o640 });
  await writeSetFile(folder, config, [{ name: 'work_mem', value: '2MB', setAt: later }]);
  assert.equal(statSync(setFileOf(config)).mode & 0o777, 0o600);
  assert.deepEqual([await includeSetFile(config, true), await includeSetFile(config, true)], [true, false]);
  assert.equal(inForce(), '2MB');
  appendFileSync(config, 'work_mem = 3MB\n');
  assert.deepEqual([await includeSetFile(config, false), inForce()], [false, '3MB']);
  assert.deepEqual([await includeSetFile(config, true), inForce()], [true, '2MB']);
});

test('the set file of release 0.3.0 gets mode 0600, and keeps its lines', async () => {
  const path = mkdtempSync(join(folder, 'old-'));
  const configFile = join(path, 'postgresql.conf');
  assert.equal(await hideSetFile(path, configFile), false);
  writeFileSync(setFileOf(configFile), "work_mem = '2MB'\n");
  chmodSync(setFileOf(configFile), 0o644);
  assert.deepEqual([await hideSetFile(path, configFile), await hideSetFile(path, configFile)], [true, false]);
  assert.equal(statSync(setFileOf(configFile)).mode & 0o777, 0o600);
  assert.equal(readFileSync(setFileOf(configFile), 'utf8'), "work_mem = '2MB'\n");
});

test('a node that leaves pgkeeper puts no secret into a postgresql.conf that others can read', async () => {
  const path = mkdtempSync(join(folder, 'secret-'));
  const configFile = join(path, 'postgresql.conf');
  const values = { work_mem: '2MB', archive_command: 'push --cipher-pass=sesame %p', 'app.key': 'sesame' };
  writeFileSync(configFile, '');
  chmodSync(configFile, 0o644);
  await writeSetFile(
    path,
    configFile,
    Object.entries(values).map(([name, value]) => ({ name, value, setAt: later })),
  );
  await includeSetFile(configFile, true);
  for (let run = 0; run < 2; run++) await keepAsPlainSettings({ path, configFile });
  const { entries } = readConfigurationFile(configFile);
  assert.deepEqual(Object.fromEntries(entries.map(({ name, value }) => [name, value])), values);
  for (const { path: file, value } of entries)
    assert.equal(statSync(file).mode & 0o777, value.includes('sesame') ? 0o600 : 0o644);
});

test('a node that leaves pgkeeper keeps the values as plain lines', async () => {
  const path = mkdtempSync(join(folder, 'leaves-'));
  const configFile = join(path, 'postgresql.conf');
  writeFileSync(configFile, 'work_mem = 1MB\n');
  writeFileSync(
    setFileOf(configFile),
    formatSetFile([
      { name: 'work_mem', value: '2MB', setAt: later },
      { name: 'jit', value: null, setAt: later },
    ]),
  );
  await includeSetFile(configFile, true);
  for (let run = 0; run < 2; run++) await keepAsPlainSettings({ path, configFile });
  assert.equal(readFileSync(configFile, 'utf8'), "work_mem = 1MB\n\nwork_mem = '2MB'\n");
  assert.equal(existsSync(setFileOf(configFile)), false);
});

test('an override is blanked in place, and every other byte of postgresql.auto.conf stays', async () => {
  const auto = join(folder, 'postgresql.auto.conf');
  const [head, line, tail] = ["primary_conninfo = 'user=é'\n", "Work_Mem = '1MB'", "\nport = '1'\n"];
  writeFileSync(auto, head + line + tail);
  const { ino } = statSync(auto);
  assert.deepEqual(await removeOverrides(auto, ['work_mem', 'jit']), ['work_mem']);
  assert.equal(readFileSync(auto, 'utf8'), head + '#'.padEnd(line.length) + tail);
  assert.equal(statSync(auto).ino, ino);
});

test('a report that came with a copy of another node does not count', () => {
  assert.equal(parseReport('{"node":"n1"}', 'n1')?.node, 'n1');
  for (const text of ['{"node":"n2"}', '{', 'null', null]) assert.equal(parseReport(text, 'n1'), null);
});
