/** Which job the worker's start request gives to systemd. A script stands in for systemctl. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startScript } from '../../../src/host/units/ownership-units.js';

/** `stale`: the unit is active, and its postmaster is gone. */
type UnitState = 'stale' | 'inactive' | 'starting' | 'running';

/** Each call takes the next state, and the last one stays. This process is the postmaster. */
const systemctl = `#!/bin/sh
read -r state rest < "$0.states"
echo "\${rest:-$state}" > "$0.states"
case "$1 $state" in
  'list-jobs starting') echo '7 pg.service start running' ;;
  'is-active inactive' | 'is-active starting') exit 3 ;;
  'show running') echo ${process.pid} ;;
  show*) echo 0 ;;
  start* | restart*) echo "$1" ;;
esac
`;

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-start-'));
const socket = createServer();

before(async () => {
  writeFileSync(join(folder, 'systemctl'), systemctl, { mode: 0o755 });
  await once(socket.listen(join(folder, 'socket')), 'listening');
});
after(() => {
  socket.close();
  rmSync(folder, { recursive: true });
});

function jobFor(states: readonly UnitState[], socketName = 'socket'): string {
  writeFileSync(join(folder, 'systemctl.states'), `${states.join(' ')}\n`);
  const args = [join(folder, socketName), 'pg.service', join(folder, 'stopping'), process.cwd()];
  const env = { PATH: `${folder}:${process.env['PATH']}` };
  return execFileSync('/bin/sh', ['-c', startScript(), ...args], { env, encoding: 'utf8' }).trim();
}

test("root's start is not interrupted, whichever call it comes before", () => {
  for (const first of ['inactive', 'stale'] as const)
    for (const last of ['starting', 'running'] as const)
      for (let calls = 0; calls < 5; calls++) {
        const states = [...Array<UnitState>(calls).fill(first), last];
        assert.equal(jobFor(states), 'start', states.join());
      }
});

test('only a unit that stays active without a postmaster is restarted', () => {
  assert.equal(jobFor(['stale', 'stale', 'stale', 'inactive']), 'start');
  assert.equal(jobFor(['stale']), 'restart');
});

test('a unit that root has stopped gets no job', () => {
  assert.equal(jobFor(['inactive'], 'removed'), '');
});
