/** Finds the units of a data directory, and chooses one. `npm run hosts` tests that under a running systemd. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { evaluateSecondUnit } from '../../../src/check/unit.js';
import { fenceFiles, fittingUnit } from '../../../src/host/units/single-unit.js';
import { serverUnit } from '../../../src/host/units/unit-files.js';
import { secondUnits, unitsStarting } from '../../../src/process/systemd/starting-units.js';
import { scratchFolder } from '../../support/packaging.js';
import { packageUnit, redHat } from '../../support/red-hat-layout.js';
import { installation } from '../../support/setup-host.js';

const folder = scratchFolder();
const { binDirectory: bin, major } = installation;
const data = join(folder, 'data');
const facts = {
  dataDirectory: data,
  configFile: join(data, 'postgresql.conf'),
  binDirectory: bin,
  user: 'postgres',
  gid: 26,
  program: ['/usr/bin/pgkeeper'],
};
const { unit } = redHat;
const packaged = { [`lib/${unit}`]: packageUnit(bin, data) };
const enabled = { [`etc/multi-user.target.wants/${unit}`]: `-> ../../lib/${unit}` };

/** A content that begins with an arrow makes a link. */
function unitsWith(files: Readonly<Record<string, string>>) {
  const root = mkdtempSync(join(folder, 'host-'));
  for (const [name, text] of Object.entries(files)) {
    const path = join(root, name);
    mkdirSync(dirname(path), { recursive: true });
    if (text.startsWith('-> ')) symlinkSync(text.slice(3), path);
    else writeFileSync(path, text.replaceAll('ROOT', root));
  }
  return unitsStarting(data, [join(root, 'etc'), join(root, 'lib')]);
}

const namesWith = (files: Readonly<Record<string, string>>) => unitsWith(files).map(({ name }) => name);
const dropIn = (lines: string) => ({ [`etc/${unit}.d/override.conf`]: `[Service]\n${lines}\n` });

test("the package's unit is chosen before its directory exists, unless it would run another server", () => {
  assert.equal(fittingUnit(unitsWith(packaged), facts), unit);
  assert.equal(fittingUnit(unitsWith(packaged), { ...facts, binDirectory: '/opt/other/bin' }), null);
  assert.equal(
    fittingUnit(unitsWith({ ...packaged, ...enabled, 'etc/a.service': packageUnit(bin, data) }), facts),
    unit,
  );
  for (const lines of [
    'User=other',
    `ExecStart=\nExecStart=${bin}/postgres -p 5433`,
    '[Install]\nWantedBy=',
  ]) {
    const units = unitsWith({ ...packaged, ...dropIn(lines) });
    assert.deepEqual([units.length, fittingUnit(units, facts)], [1, null], lines);
  }
});

test('the directory may come from a drop-in, an environment file, a link, postgresql.conf or an instance', () => {
  const elsewhere = { [`lib/${unit}`]: packageUnit(bin, '/elsewhere') };
  assert.deepEqual(namesWith(elsewhere), []);
  for (const files of [
    dropIn(`Environment = A=b 'PGDATA=${data}'`),
    { ...dropIn('EnvironmentFile=-ROOT/env\nEnvironment=PGDATA=/no'), env: `PGDATA="${data}"\n` },
    { ...dropIn('Environment=PGDATA=ROOT/link/data'), link: `-> ${folder}` },
    { ...dropIn('Environment=PGDATA=ROOT'), 'postgresql.conf': `data_directory = '${data}'\n` },
    { [`etc/${unit}`]: packageUnit(bin, data) },
  ])
    assert.deepEqual(namesWith({ ...elsewhere, ...files }), [unit], JSON.stringify(files));
  const template = {
    'lib/db@.service': packageUnit(bin, `${folder}/%i`),
    'etc/multi-user.target.wants/db@data.service': '-> ../../lib/db@.service',
  };
  assert.deepEqual(namesWith(template), ['db@data.service']);
});

test('an alias, a masked unit and a redirected one do not count', () => {
  assert.deepEqual(namesWith({ ...packaged, 'etc/postgresql.service': `-> ../lib/${unit}` }), [unit]);
  assert.deepEqual(namesWith({ ...packaged, [`etc/${unit}`]: '-> /dev/null' }), []);
  assert.deepEqual(namesWith({ ...packaged, ...dropIn(`Environment=PGDATA=${data}2`) }), []);
});

test('a unit of any name counts if its command starts the server', () => {
  const counts = (command: string): boolean =>
    namesWith({ 'etc/db.service': `[Service]\nEnvironment=PGDATA=${data}\nExecStart=${command}\n` })
      .length === 1;
  for (const command of [
    `-${bin}/pg_ctl start \\\n  -D $PGDATA -w`,
    `${bin}/pg_ctl --pgdata=${data} start`,
    `/usr/bin/numactl --interleave=all ${bin}/postgres`,
    `/bin/sh -c 'exec ${bin}/postgres -D "${data}"'`,
    `/bin/su - postgres -c "pg_ctl -D${data} start"`,
  ])
    assert.ok(counts(command), command);
  for (const command of [
    `${bin}/pg_ctl reload`,
    `${bin}/postgres -D /elsewhere`,
    `${bin}/pg_basebackup -U postgres -D ${data}`,
    `/usr/bin/rsync -a ${data} /backup/postgres`,
    `${bin}/pg_ctl stop\nExecStart=/bin/backup\nExecStart=${bin}/pg_ctl start`,
    `/usr/bin/pgkeeper worker -D ${data}`,
  ])
    assert.ok(!counts(command), command);
});

test('check warns of a second unit until it is fenced and disabled', () => {
  const server = 'postgresql-pgkeeper.service';
  const both = { ...packaged, [`etc/${server}`]: serverUnit(facts) };
  const fences = [...fenceFiles(secondUnits(unitsWith(both), server, major), facts, 'pgkeeper.service')];
  assert.deepEqual(
    fences.map(([path]) => path),
    [`/etc/systemd/system/${unit}.d/pgkeeper-fence.conf`],
  );
  const fenced = dropIn(fences[0]?.[1] ?? '');
  const found = (files: Readonly<Record<string, string>>, version = major): string =>
    secondUnits(unitsWith({ ...both, ...files }), server, version)
      .map((other) => evaluateSecondUnit('n1', server, other))
      .map(({ level, text }) => `${level}: ${text}`)
      .join('\n');
  assert.match(found(enabled), /^warning: postgresql-15.service is a second unit.* starts at boot without/);
  assert.match(found({}), /^warning: .* can be started without/);
  assert.match(found({ ...enabled, ...fenced }), /^warning: .* both start at boot/);
  assert.match(found(fenced), /^ok: /);
  assert.equal(found({}, major + 1), '', 'a major upgrade leaves such a unit behind');
});
