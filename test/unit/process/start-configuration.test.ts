/**
 * How a server is started: without the recovery target of an old restore, and with Debian's environment file.
 */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import {
  correctDataPath,
  serverEnvironment,
  withoutRecoveryTarget,
} from '../../../src/process/start-configuration.js';

let folder: string;
let data: string;
let configuration: string;

/** As on Debian, the configuration is outside the data directory. */
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pgkeeper-start-'));
  [data, configuration] = [join(folder, 'data'), join(folder, 'etc')];
  for (const each of [data, configuration]) mkdirSync(each);
  writeFileSync(join(data, 'PG_VERSION'), '15\n');
  writeFileSync(join(configuration, 'postgresql.conf'), "recovery_target_action = 'promote'\n");
  writeFileSync(
    join(data, 'postmaster.opts'),
    `/usr/bin/postgres "-D" "${data}" "-c" "config_file=${join(configuration, 'postgresql.conf')}"\n`,
  );
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

test('an old recovery target is cleared in whichever file sets it, and nothing else changes', () => {
  assert.deepEqual(withoutRecoveryTarget(data), {});
  writeFileSync(join(data, 'postgresql.auto.conf'), "recovery_target_time = '2026-01-01'\nport = 5433\n");
  writeFileSync(join(configuration, 'postgresql.conf'), "recovery_target_name = 'before'\n");
  assert.deepEqual(withoutRecoveryTarget(data), { recovery_target_name: '', recovery_target_time: '' });
  // With the restore's target timeline, the server would not follow the next master.
  writeFileSync(join(data, 'postgresql.auto.conf'), "recovery_target_timeline = 'current'\n");
  writeFileSync(join(configuration, 'postgresql.conf'), '');
  assert.deepEqual(withoutRecoveryTarget(data), { recovery_target_timeline: 'latest' });
});

test('the server gets the variables from Debian’s environment file', () => {
  assert.deepEqual(serverEnvironment(data), {});
  writeFileSync(
    join(configuration, 'environment'),
    "# for archive_command\nAWS_PROFILE = 'back ups'\nLANG=C # plain\n",
  );
  assert.deepEqual(serverEnvironment(data), { AWS_PROFILE: 'back ups', LANG: 'C' });
});

test('a copied data directory starts its own server, not the original', () => {
  const moved = join(folder, 'moved');
  const options = (path: string) => `/usr/bin/postgres "-D" "${path}" "-p" "5433"\n`;
  const startOf = (path: string) => readFileSync(join(path, 'postmaster.opts'), 'utf8');
  writeFileSync(join(data, 'postmaster.opts'), options(data));
  writeFileSync(join(data, 'postgresql.conf'), '');
  cpSync(data, moved, { recursive: true });
  correctDataPath(moved);
  assert.equal(startOf(moved), options(moved));
  correctDataPath(data);
  assert.equal(startOf(data), options(data));
  // data_directory in the configuration overrides the command line.
  writeFileSync(join(moved, 'postgresql.conf'), `data_directory = '${data}'\n`);
  assert.throws(() => correctDataPath(moved), /says data_directory = '.*data'; make it '.*moved'/);
});

test('a configuration folder on the command line is kept', () => {
  const options = `/usr/bin/postgres "-D" "${configuration}"\n`;
  writeFileSync(join(data, 'postmaster.opts'), options);
  writeFileSync(join(configuration, 'postgresql.conf'), `data_directory = '${data}'\n`);
  correctDataPath(data);
  assert.equal(readFileSync(join(data, 'postmaster.opts'), 'utf8'), options);
});
