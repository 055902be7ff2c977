/** The units that keep a server inside its own unit. `npm run hosts` tests them under a running systemd. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { unitStopTimeoutMs } from '../../../src/daemon/unit-stop.js';
import { ownershipFiles } from '../../../src/host/units/ownership-units.js';
import { serverUnit, withOomProtection, withTrackedServer } from '../../../src/host/units/unit-files.js';
import {
  debianUnit,
  hasOldHandoverUnit,
  installedUnit,
  markedFiles,
} from '../../../src/process/systemd/installed-units.js';
import { longestShutdownMs } from '../../../src/settings/settings.js';
import { skipLoudly } from '../../support/skip.js';
import { whyNoSystemdAnalyze } from '../../support/systemd-analyze.js';

const dataDirectory = '/usr/local/pg 100%/"data"';
const facts = {
  dataDirectory,
  configFile: `${dataDirectory}/postgresql.conf`,
  binDirectory: '/bin',
  user: 'root',
  gid: 0,
  systemdVersion: 246,
  program: ['/bin/true'],
};
const server = 'postgresql-pgkeeper.service';
const files = ownershipFiles({
  ...facts,
  server,
  worker: 'pgkeeper-n2.service',
  writtenFolders: [dirname(dataDirectory), '/srv/wal'],
});

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-units-'));
after(() => rmSync(folder, { recursive: true }));
const others = [
  [server, serverUnit(facts).replaceAll('/bin/pg_ctl', '/bin/true')],
  ['pgkeeper-n2.service', '[Service]\nExecStart=/bin/true\n'],
] as const;
for (const [name, text] of [...files, ...others]) {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), text);
}

test('the worker finds the unit of its own server', () => {
  assert.deepEqual(installedUnit(dataDirectory, folder), {
    name: server,
    startSocket: '/run/pgkeeper-n2-start.socket',
    rejoinMark: '/run/pgkeeper-n2/rejoining',
    workerStopMark: '/run/pgkeeper-n2/stopping',
    startedMark: '/run/pgkeeper-n2-handover',
  });
  assert.equal(installedUnit('/usr/local/other', folder), null);
  assert.equal(markedFiles(folder).get(dataDirectory)?.length, files.size + 1);
});

test('systemd waits for a handover with the longest shutdown_timeout', () => {
  const seconds = /^TimeoutStopSec=(\d+)s$/m.exec(files.get('pgkeeper-n2-handover.service') ?? '')?.[1];
  assert.ok(Number(seconds) * 1000 > unitStopTimeoutMs(longestShutdownMs));
});

test("the handover unit of release 0.4.0 is told from today's", (context) => {
  const path = join(folder, 'pgkeeper-n2-handover.service');
  const today = files.get(basename(path)) ?? '';
  assert.equal(hasOldHandoverUnit(dataDirectory, folder), false);
  context.after(() => writeFileSync(path, today));
  writeFileSync(path, today.replace(/^ExecStop=(?!.*before-stop).*\n/gm, ''));
  assert.equal(hasOldHandoverUnit(dataDirectory, folder), true);
  assert.equal(hasOldHandoverUnit('/usr/local/other', folder), false);
});

test('the worker may write to its folders below /usr, and gets no mount elsewhere', () => {
  const lines = files.get('pgkeeper-n2.service.d/pgkeeper-host.conf')?.match(/^ReadWritePaths=.*$/gm);
  assert.deepEqual(lines, ['ReadWritePaths="-/usr/local/pg 100%%"']);
});

test("a folder that the server's user has named cannot add a line to a unit", () => {
  const writtenFolders = ['/etc/postgresql/x\nExecStartPre=+/bin/evil'];
  assert.throws(
    () => ownershipFiles({ ...facts, server, worker: 'pgkeeper.service', writtenFolders }),
    /control character/,
  );
  assert.equal(debianUnit('/etc/postgresql/15/x\nWants=evil/postgresql.conf'), null);
});

test('before systemd 246, the worker runs without notifications', () => {
  const old = ownershipFiles({
    ...facts,
    server,
    worker: 'pgkeeper-n2.service',
    writtenFolders: [],
    systemdVersion: 239,
  });
  const dropIn = 'pgkeeper-n2.service.d/pgkeeper-host.conf';
  assert.match(old.get(dropIn) ?? '', /^Type=simple\nWatchdogSec=0$/m);
  assert.doesNotMatch(files.get(dropIn) ?? '', /Type=|WatchdogSec=|TimeoutStopSec=/);
  const seconds = /^TimeoutStopSec=(\d+)s$/m.exec(old.get(dropIn) ?? '')?.[1];
  assert.ok(Number(seconds) * 1000 > unitStopTimeoutMs(longestShutdownMs));
});

test("an older unit of the server gets protection from the OOM killer, and keeps an operator's value", () => {
  const today = serverUnit(facts);
  const released = today.replace(/^OOMScoreAdjust=-1000\n.*\n/m, '');
  assert.notEqual(released, today);
  assert.equal(withOomProtection(released), today);
  const chosen = today.replace('-1000', '-500');
  assert.equal(withOomProtection(chosen), chosen);
});

test('systemd finds nothing wrong with the units', (context) => {
  const why = whyNoSystemdAnalyze();
  if (why !== null) return skipLoudly(context, why);
  const units = [server, 'pgkeeper-n2.service', 'pgkeeper-n2-start.socket', 'pgkeeper-n2-handover.service'];
  const { status, stderr } = spawnSync(
    'systemd-analyze',
    ['verify', ...units.map((name) => join(folder, name))],
    { encoding: 'utf8' },
  );
  assert.deepEqual([status, stderr], [0, '']);
});

test('at a shutdown, the stop of the start socket waits for no other unit', (context) => {
  const why = whyNoSystemdAnalyze();
  if (why !== null) return skipLoudly(context, why);
  // At this log level, verify prints the unit with its implicit dependencies.
  const { stdout } = spawnSync('systemd-analyze', ['verify', join(folder, 'pgkeeper-n2-start.socket')], {
    encoding: 'utf8',
    env: { ...process.env, SYSTEMD_LOG_LEVEL: 'debug' },
  });
  assert.deepEqual(stdout.match(/(?<=^\s*Before: )\S+/gm), ['shutdown.target']);
});

test("the server's unit of release 0.3.0 becomes today's, and keeps an operator's lines", () => {
  const plain = { ...facts, dataDirectory: '/srv/pg', configFile: '/srv/pg/postgresql.conf' };
  const start = String.raw`ExecStart="/bin/sh" "-c" "\"$$0\" status -D \"$$1\" >/dev/null || exec \"$$0\" start -W -D \"$$2\" -l \"$$1/pgkeeper-start.log\"" "/bin/pg_ctl" "/srv/pg" "/srv/pg"`;
  const today = `${serverUnit(plain)}# mine\n`;
  const released = today
    .replace('Type=exec', 'Type=oneshot\nRemainAfterExit=yes')
    .replace(/^ExecCondition=.*UMask=0077$/ms, () => start);
  assert.equal(withTrackedServer(released), today);
  assert.equal(withTrackedServer(today), today);
});
