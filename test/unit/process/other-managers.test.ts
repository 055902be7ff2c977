/** Finds another failover manager by its command line, its unit and its configuration. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { initScriptLaunches, unitLaunches } from '../../../src/process/managers/host-launches.js';
import { launchOf } from '../../../src/process/managers/launch.js';
import { otherManagers } from '../../../src/process/managers/other-managers.js';
import { readPatroniConfig } from '../../../src/process/managers/patroni-config.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-managers-'));
after(() => rmSync(folder, { recursive: true }));

function put(name: string, text: string) {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  return path;
}

test('a command line names its manager and its file, and other programs are none', () => {
  const found = (line: string) => {
    const launch = launchOf(line.split(' '), '/home', new Map([['PGDATA', '/env']]));
    return launch && `${launch.program} ${launch.path}`;
  };
  const lines = {
    '/usr/bin/python3 /usr/bin/patroni /etc/patroni/15-main.yml': 'patroni /etc/patroni/15-main.yml',
    '/usr/libexec/platform-python -s /usr/bin/patroni /p.yml': 'patroni /p.yml',
    'python3.13 -I -m patroni conf.d': 'patroni /home/conf.d',
    '/usr/bin/env A=b ./patroni.py': 'patroni null',
    '/usr/lib/postgresql/15/bin/repmgrd --config-file=/r.conf -d': 'repmgrd /r.conf',
    'repmgrd -f r.conf': 'repmgrd /home/r.conf',
    'pg_autoctl run': 'pg_autoctl /env',
    'pg_autoctl create postgres --pgdata /d --run': 'pg_autoctl /d',
    'pg_autoctl show state': null,
    'python3 /usr/bin/patronictl list': null,
    'python3 /usr/bin/patroni --validate-config /p.yml': null,
    'journalctl -u patroni': null,
  };
  assert.deepEqual(Object.keys(lines).map(found), Object.values(lines));
});

test('only an enabled unit with a file for this data directory counts', async () => {
  const data = dirname(put('data/PG_VERSION', '15\n'));
  put('data/postgresql.conf', '');
  put('15-main.yml', `postgresql:\n  data_dir: ${data}\n`);
  put('15-other.yml', 'postgresql:\n  data_dir: /elsewhere\n');
  const units = dirname(
    put('units/patroni@.service', `[Service]\nExecStart=/usr/bin/patroni ${folder}/%i.yml\n`),
  );
  put('units/patroni.service', `[Service]\nExecStart=/usr/bin/patroni ${folder}/missing.yml\n`);
  put('units/off.service', `[Service]\nExecStart=/usr/bin/patroni ${folder}/15-main.yml\n`);
  put(
    'units/ha.service',
    `[Service]\nEnvironment='PGDATA=${data}'\nExecStart=/bin/sh -c "exec pg_autoctl run"\n`,
  );
  mkdirSync(join(units, 'multi-user.target.wants'));
  for (const name of ['patroni@15-main', 'patroni@15-other', 'patroni', 'ha'])
    symlinkSync('../any', join(units, 'multi-user.target.wants', `${name}.service`));
  put(
    'etc/default/repmgrd',
    `REPMGRD_ENABLED=yes\nREPMGRD_CONF="${put('repmgr.conf', `data_directory='${data}'\n`)}"\n`,
  );
  put('etc/rc3.d/S01repmgrd', '');
  const { enabled } = await otherManagers(data, [
    ...unitLaunches([units]),
    ...initScriptLaunches(join(folder, 'etc')),
  ]);
  assert.deepEqual(enabled.map(({ unit }) => unit).sort(), [
    'ha.service',
    'patroni@15-main.service',
    'repmgrd.service',
  ]);
});

test("Patroni's configuration is read as Patroni reads it", () => {
  put('conf.d/1.yml', '\ufeffname: a\r\nscope: s\r\nbase: &b {nosync: yes}\r\ntags: {<<: *b, x: 1}\r\n');
  put('conf.d/2.yaml', 'base:\nname: b\nname: c\nrestapi: {listen: 10.0.0.1:8008}\n');
  put('conf.d/3.txt', 'not: [read');
  assert.deepEqual(readPatroniConfig(join(folder, 'conf.d'), new Map([['PATRONI_SCOPE', 'env']])), {
    name: 'c',
    scope: 'env',
    tags: { nosync: true, x: 1 },
    restapi: { listen: '10.0.0.1:8008' },
  });
});

test('a bad file is refused by its line, without its text', () => {
  const read = (text: string) => () => readPatroniConfig(put('bad.yml', text), new Map());
  assert.throws(read('a: 1\npassword: hush: x\n'), /^Error: \S+ is not valid YAML, in line 2$/);
  assert.throws(read('- a\n'), /has no keys and values/);
  assert.throws(read(`a: ${'x'.repeat(2 ** 20)}`), /up to 1 MB/);
});
