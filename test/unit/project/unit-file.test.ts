/**
 * The systemd units in deploy/ are valid. They kill a hung worker, but not its guard or a server that it
 * started.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { skipLoudly } from '../../support/skip.js';
import { whyNoSystemdAnalyze } from '../../support/systemd-analyze.js';

const deploy = fileURLToPath(new URL('../../../../deploy', import.meta.url));
const unit = readFileSync(join(deploy, 'pgkeeper.service'), 'utf8');
const serverUnit = readFileSync(join(deploy, 'postgresql-unit.conf'), 'utf8');

function settingOf(key: string): string | undefined {
  return new RegExp(`^${key}=(.*)$`, 'm').exec(unit)?.[1];
}

test('systemd kills a hung worker, and only the worker', () => {
  assert.equal(settingOf('Type'), 'notify');
  assert.equal(settingOf('NotifyAccess'), 'all');
  assert.equal(settingOf('WatchdogSignal'), 'SIGKILL');
  assert.equal(settingOf('KillMode'), 'process');
  assert.equal(settingOf('Restart'), 'always');
  assert.equal(settingOf('OOMPolicy'), 'continue');
  assert.equal(settingOf('SyslogIdentifier'), 'pgkeeper');
});

test("the unit of Debian's server stops its own server and no other", () => {
  const [, stop = ''] = /^ExecStop=\/bin\/sh -c '(.+)'$/m.exec(serverUnit) ?? [];
  const script = stop.replace('/usr/bin/pg_ctlcluster', 'echo').replace('%i', '15-main');
  const { MAINPID: _, ...env } = process.env;
  const run = (more: NodeJS.ProcessEnv) =>
    spawnSync('/bin/sh', ['-c', script], { encoding: 'utf8', env: { ...env, ...more } });
  const own = run({ MAINPID: '1' });
  assert.deepEqual([own.status, own.stdout], [0, '--skip-systemctl-redirect -m fast 15-main stop\n']);
  const dead = run({});
  assert.deepEqual([dead.status, dead.stdout], [0, '']);
});

test('WatchdogSec is half of the default lease_ttl', () => {
  const defaultT = 5 * 3;
  assert.equal(settingOf('WatchdogSec'), `${(defaultT * (2 / 3)) / 2}s`);
});

test('systemd finds nothing wrong with the units, the optional line included', (context) => {
  const why = whyNoSystemdAnalyze();
  if (why !== null) return skipLoudly(context, why);
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-unit-'));
  try {
    const path = join(folder, 'pgkeeper.service');
    const failed = join(folder, 'pgkeeper-failed@pgkeeper.service');
    // Use a user that exists on this machine.
    const here = unit.replace(/^User=.*$/m, 'User=root').replace(/^Group=.*$/m, 'Group=root');
    writeFileSync(path, here.replace(/^#ExecStopPost/m, 'ExecStopPost'));
    copyFileSync(join(deploy, 'pgkeeper-failed@.service'), failed);
    // Add the lines that Debian's unit provides, with a program that exists on this machine.
    const server = join(folder, 'postgresql@15-main.service');
    writeFileSync(
      server,
      `${serverUnit.replace('/usr/bin/pg_ctlcluster', '/bin/echo')}Type=forking\nExecStart=/bin/true\n`,
    );
    for (const one of [path, failed, server]) {
      const { status, stdout, stderr } = spawnSync('systemd-analyze', ['verify', one], { encoding: 'utf8' });
      assert.equal(status, 0, stderr);
      assert.equal(`${stdout}${stderr}`.trim(), '');
    }
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
