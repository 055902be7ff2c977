/** What `check` concludes from the systemd unit of its server. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { evaluateUnit, type ServerUnit, shownUnit } from '../../../src/check/unit.js';
import { debianUnit, unitInCgroup } from '../../../src/process/systemd/installed-units.js';

const debian = 'postgresql@15-main.service';
const data = '/var/lib/postgresql/15/main';

/** As systemd 252 prints it. */
const start =
  'ExecStart={ path=/usr/bin/pg_ctlcluster ; argv[]=/usr/bin/pg_ctlcluster --skip-systemctl-redirect 15-main start ; ignore_errors=yes ; start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }';
const fence =
  'ExecStartPre={ path=/usr/bin/env ; argv[]=/usr/bin/env pgkeeper fence-after-boot -D /etc/postgresql/15/main ; ignore_errors=yes ; start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }';
const other = 'ExecStartPre={ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no ; pid=0 }';

function shown(name: string, ...lines: readonly string[]): ServerUnit {
  const unit = shownUnit(name, ['MainPID=812', ...lines, 'LoadState=loaded'].join('\n'));
  return unit ?? assert.fail('it is loaded');
}

test('a unit that runs fence-after-boot passes, in ExecStartPre or in ExecStart', () => {
  for (const unit of [
    shown(debian, other, fence, start),
    shown(
      'pg.service',
      'ExecStart={ path=/bin/sh ; argv[]=/bin/sh -c pgkeeper fence-after-boot -D /d && exec postgres ; }',
    ),
  ])
    assert.equal(evaluateUnit('n1', data, unit).level, 'ok');
});

test("Debian's unit without fence-after-boot is reported, with the commands that install the drop-in", () => {
  const { level, text, fix } = evaluateUnit('n1', data, shown(debian, start));
  assert.equal(level, 'warning');
  assert.match(text, /postgresql@15-main\.service does not run pgkeeper fence-after-boot/);
  const [, make, copy = '', reload] = fix?.split('\n') ?? [];
  assert.equal(make, 'mkdir -p /etc/systemd/system/postgresql@.service.d');
  const [, from = '', to] = /^cp (\S+) (\S+)$/.exec(copy) ?? [];
  assert.ok(existsSync(from), from);
  assert.equal(to, '/etc/systemd/system/postgresql@.service.d/pgkeeper.conf');
  assert.equal(reload, 'systemctl daemon-reload');
});

test('for any other unit, the fix gives the ExecStartPre line', () => {
  const { level, fix } = evaluateUnit('n1', '/pg/data', shown('postgresql-16.service', other, start));
  assert.equal(level, 'warning');
  assert.match(fix ?? '', /postgresql-16\.service\.d\/pgkeeper\.conf.* fence-after-boot -D \/pg\/data;/);
});

test('a fence-after-boot that failed is a warning', () => {
  const ended = (status: string) =>
    evaluateUnit(
      'n1',
      data,
      shown(debian, fence.replace('code=(null) ; status=0/0', `code=exited ; status=${status}`), start),
    );
  assert.equal(ended('0').level, 'ok');
  const { level, text, fix } = ended('127');
  assert.equal(level, 'warning');
  assert.match(text, /finds no pgkeeper in its PATH/);
  assert.match(fix ?? '', /full path .*postgresql@\.service\.d\/pgkeeper\.conf.*\nsystemctl daemon-reload$/);
  assert.match(ended('1').fix ?? '', /^journalctl -u postgresql@15-main\.service/);
});

test('the main pid of a unit is parsed, and a missing unit gives null', () => {
  assert.equal(shown(debian, start).mainPid, 812);
  assert.equal(shownUnit(debian, 'MainPID=0\nLoadState=not-found'), null);
  assert.equal(shownUnit(debian, ''), null);
});

test('the service of a process is found in cgroup v1 and v2', () => {
  const path = '/system.slice/system-postgresql.slice/postgresql@15-main.service';
  assert.equal(unitInCgroup(`0::${path}\n`), debian);
  assert.equal(unitInCgroup(`4:memory:/x.service\n1:name=systemd:${path}\n0::/\n`), debian);
  assert.equal(unitInCgroup(`4:memory:/\n1:name=systemd:/\n0::${path}\n`), debian);
  assert.equal(unitInCgroup('0::/user.slice/user-0.slice/session-1.scope\n'), null);
  assert.equal(unitInCgroup(''), null);
});

test("Debian's unit is derived from the path of postgresql.conf", () => {
  assert.equal(debianUnit('/etc/postgresql/15/main/postgresql.conf'), debian);
  assert.equal(debianUnit('/var/lib/pgsql/16/data/postgresql.conf'), null);
});
