/** The guard that the commit gate puts before restore_command. The test keeps the worker's file. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import {
  archiveGuard,
  noArchiveFile,
  onlyForCopies,
  readsArchiveSql,
} from '../../../src/core/formats/restore-command.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { until } from '../../../src/testbed/until.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { ServerPair } from '../../support/server-pair.js';
import { installation } from '../../support/setup-host.js';

const folder = gateFolder(installation);

describe('the guard of the gate', { concurrency: false, skip: folder === null && whyNoGate }, () => {
  const pair = new ServerPair();
  const calls = join(pair.folder, 'calls');
  const command = `echo %f >> ${calls}; exit 1`;
  const inData = (name: string) => join(pair.standby.dataDirectory, name);
  const shown = async () =>
    (
      await pair.standby.query(
        `select current_setting('restore_command') as command, ${readsArchiveSql} as reads`,
      )
    )[0];
  const readsAtStart = async () => {
    rmSync(calls, { force: true });
    await pair.standby.restart();
    return existsSync(calls);
  };

  before(() => pair.create({ ...gateSettings(folder ?? ''), restore_command: command }));
  after(() => pair.remove());

  test('a server that is no node reads the archive', async () => {
    assert.equal(await readsAtStart(), true);
    assert.deepEqual(await shown(), { command, reads: true });
  });

  test('a node does not', async () => {
    mkdirSync(dirname(inData(noArchiveFile)));
    writeFileSync(inData(noArchiveFile), '');
    assert.equal(await readsAtStart(), false);
    assert.deepEqual(await shown(), { command: `${archiveGuard} ${command}`, reads: false });
  });

  test('nor with the recovery.signal that a backup tool has left', async () => {
    writeFileSync(inData('recovery.signal'), '');
    assert.equal(await readsAtStart(), false);
  });

  test('a reload guards a new command once, and the file keeps it as it was given', async () => {
    for (const [given, expected = given] of [
      ['false', `${archiveGuard} false`],
      [`${archiveGuard} exit 2`],
      [`${onlyForCopies} false`],
      [''],
    ]) {
      await pair.standby.query(`alter system set restore_command = '${given}'`);
      await pair.standby.query('select pg_reload_conf()');
      await until(`"${expected}" is in force`, async () => (await shown())?.['command'] === expected);
      assert.equal((await shown())?.['reads'], false);
      assert.ok(readFileOrEmpty(inData('postgresql.auto.conf')).includes(`restore_command = '${given}'`));
    }
  });

  test('a restore by hand reads it', async () => {
    await pair.standby.query('alter system reset restore_command');
    rmSync(inData('standby.signal'));
    assert.equal(await readsAtStart(), true);
  });
});
