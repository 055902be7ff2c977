/** What a server has got on its command line, for `init` and `join`. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { directoryAt, hbaFileOf } from '../../../src/host/node/local-server.js';
import { lostOptions } from '../../../src/process/systemd/lost-options.js';
import { maskedUnit } from '../../../src/process/systemd/next-start.js';
import { nextStartWarnings, releaseFiles } from '../../../src/setup/patroni/server-files.js';

const data = mkdtempSync(join(tmpdir(), 'pgkeeper-options-'));
const etc = join(data, 'etc');
after(() => rmSync(data, { recursive: true }));
mkdirSync(etc);
writeFileSync(join(data, 'PG_VERSION'), '15\n');
writeFileSync(join(data, 'postgresql.conf'), 'port = 5433\nhot_standby = true\n');
writeFileSync(join(etc, 'postgresql.conf'), `data_directory = '${data}'\n`);
const elsewhere = `config_file=${etc}/postgresql.conf`;

function startedWith(...words: string[]) {
  writeFileSync(join(data, 'postmaster.opts'), `/bin/postgres ${words.map((one) => `"${one}"`).join(' ')}\n`);
  return directoryAt(data);
}

test('an option is lost in a unit, unless the files say the same', () => {
  const lost = (...words: string[]) => lostOptions(startedWith('-D', data, ...words));
  assert.deepEqual(lost('-p', '5433', '--hot-standby=on', `--config-file=${data}/postgresql.conf`), []);
  assert.deepEqual(lost('-p5434', '-l', '-c', 'hba_file=/x'), ['-p', '-l', 'hba_file']);
  assert.deepEqual(lost('-c', elsewhere), ['config_file']);
  assert.deepEqual(lostOptions(startedWith('-D', etc, '-c', elsewhere)), []);
});

test('pg_hba.conf is where the command line says, or else in the folder of -D', () => {
  assert.equal(hbaFileOf(startedWith('-D', data, '--hba-file=/x')), '/x');
  assert.equal(hbaFileOf(startedWith('-D', data, '-c', elsewhere)), join(data, 'pg_hba.conf'));
  assert.equal(hbaFileOf(startedWith('-D', etc)), join(etc, 'pg_hba.conf'));
});

test('after a move from Patroni, the files alone start the same server', () => {
  writeFileSync(join(etc, 'postgresql.conf'), 'max_connections = 200\nwal_level = logical\n');
  writeFileSync(join(data, 'postgresql.auto.conf'), "max_connections = '40'\nwork_mem = '5MB'\n");
  const words = ['-D', data, `--${elsewhere}`, '--max_connections=200', '--wal_level=replica'];
  assert.deepEqual(lostOptions(startedWith(...words)), ['config_file', 'max_connections', 'wal_level']);
  assert.match(
    nextStartWarnings(directoryAt(data)).join(),
    /ALTER SYSTEM has set max_connections.*wal_level becomes logical/,
  );
  releaseFiles(directoryAt(data));
  assert.deepEqual(lostOptions(directoryAt(etc), words), ['wal_level']);
});

test('a masked unit or template cannot start', () => {
  assert.equal(maskedUnit('postgresql@15-main.service', [etc]), null);
  symlinkSync('/dev/null', join(etc, 'postgresql@.service'));
  assert.equal(maskedUnit('postgresql@15-main.service', [etc])?.fix, 'systemctl unmask postgresql@.service');
});
